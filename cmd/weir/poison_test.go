package main

import (
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
)

func TestHintOfRecordInFlight(t *testing.T) {
	source := &api.SourceRecord{UID: "orders", InFlightTo: "slow", Position: "in flight in checkpoint 7"}
	got := poisonHints(&api.Job{Poison: &api.PoisonRecord{Operator: "slow", Kind: "panic", Source: source}})[0]
	if want := "poison record from orders to slow, in flight in checkpoint 7;"; !strings.HasPrefix(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
