package main

import (
	"fmt"
	"strings"
	"testing"
)

// plainView applies all changes, and then computes the view once.
func plainView(n, customers uint64) (results int, checksum uint64) {
	tables := []map[int64]shopChange{{}, {}, {}}
	for i := range n {
		c := changeOfShop(i, customers)
		tables[c.Table][c.Key] = c
		if c.Deleted {
			delete(tables[c.Table], c.Key)
		}
	}
	cents, lines := map[int64]uint64{}, map[int64]uint64{}
	for _, line := range tables[linesTable] {
		order, hasOrder := tables[ordersTable][line.Parent]
		customer, hasCustomer := tables[customersTable][order.Parent]
		if hasOrder && hasCustomer {
			cents[customer.Parent] += uint64(line.Cents)
			lines[customer.Parent]++
		}
	}
	for country := range lines {
		checksum += mix(mix(uint64(country)*1000003+cents[country])*1000003 + lines[country])
	}
	return len(lines), checksum
}

func TestView(t *testing.T) {
	results, checksum := plainView(30_000, 100)
	want := fmt.Sprintf(" results=%d checksum=%016x", results, checksum)
	line, _ := runBench(t, []string{"--workload=view", "--n=30000", "--keys=100"}, []int{2, 3, 1}, []int{1, 2})
	if !strings.HasSuffix(line, want) {
		t.Errorf("line %q, want%s", line, want)
	}
}
