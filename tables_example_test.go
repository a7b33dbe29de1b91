package weir_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/weirtest"
)

// This file has the programs of docs/tables.md.

type (
	Purchase struct {
		Customer, Cents int64
		At              time.Time
	}
	Customer struct {
		ID      int64
		Country string
	}
	Sale struct {
		Country string
		Cents   int64
	}
)

type (
	Rental       struct{ FilmID, Cents int64 }
	FilmCategory struct{ FilmID, CategoryID int64 }
	Revenue      struct {
		Cents int64 `aggregate:"sum"`
	}
)

func byCategory(rentals *weir.Table[int64, Rental], links *weir.Table[FilmCategory, struct{}]) *weir.Table[int64, Revenue] {
	pairs := weir.JoinOn("categorized", rentals, links,
		func(_ int64, r Rental) (int64, bool) { return r.FilmID, true },
		func(k FilmCategory, _ struct{}) (int64, bool) { return k.FilmID, true },
		func(r Rental, _ struct{}) int64 { return r.Cents })
	return pairs.GroupBy("revenue", func(k weir.Pair[int64, FilmCategory], cents int64) (int64, Revenue) {
		return k.Right.CategoryID, Revenue{cents}
	})
}

func enrich(orders *weir.Stream[Purchase], scan *weir.Stream[Customer]) *weir.Stream[Sale] {
	customers := scan.Map("rows", func(c Customer) weir.Change[int64, Customer] {
		return weir.Change[int64, Customer]{Key: c.ID, Row: c}
	})
	return orders.KeyBy(func(o Purchase) int64 { return o.Customer }).JoinTable(customers).
		Apply("enriched", func(o Purchase, c Customer) Sale { return Sale{c.Country, o.Cents} })
}

func backfill(files, topic *weir.Stream[Purchase]) *weir.Stream[Purchase] {
	at := func(o Purchase) time.Time { return o.At }
	return files.EventTime(at, time.Minute).Then("orders", topic.EventTime(at, time.Minute))
}

// TestEnrichedBackfill: a join holds both streams of Then, whose second waits for the first, too.
func TestEnrichedBackfill(t *testing.T) {
	files, topic := weirtest.NewFeed(t, Purchase{1, 10, weirtest.Start}), weirtest.NewFeed(t, Purchase{9, 20, weirtest.Start}, Purchase{1, 30, weirtest.Start})
	scan := weirtest.NewFeed(t, Customer{1, "NO"})
	files.End()
	topic.End()
	scan.End()
	var got []Sale
	weirtest.Run(t, func(env *weir.Env) error {
		enrich(backfill(env.From("files", files), env.From("topic", topic)), env.From("scan", scan)).To("out", discard[Sale]{})
		return nil
	}, weirtest.Capture("out", &got)).Wait()
	if want := []Sale{{"NO", 10}, {"NO", 30}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// TestRevenueByCategory: the link table has only keys, also in a savepoint.
func TestRevenueByCategory(t *testing.T) {
	type rental = weir.Change[int64, Rental]
	type link = weir.Change[FilmCategory, struct{}]
	for _, backend := range []string{"heap", "pebble"} {
		rentals := weirtest.NewFeed(t, rental{Key: 1, Row: Rental{1, 100}}, rental{Key: 2, Row: Rental{1, 20}}, rental{Key: 3, Row: Rental{2, 3}})
		links := weirtest.NewFeed(t, link{Key: FilmCategory{1, 7}}, link{Key: FilmCategory{1, 8}}, link{Key: FilmCategory{2, 8}})
		program := func(env *weir.Env) error {
			byCategory(weir.AsTable("rentals", env.From("r", rentals)), weir.AsTable("links", env.From("l", links))).Changes().Discard("out")
			return nil
		}
		var before, after []weir.Change[int64, Revenue]
		first := weirtest.Run(t, program, weirtest.Capture("out", &before), weirtest.Setting("state.backend.type", backend))
		first.AwaitCaptured("out", 5)
		saved, _ := first.Stop()
		links.Send(link{Kind: weir.Delete, Key: FilmCategory{1, 7}}, link{Key: FilmCategory{2, 9}})
		rentals.Send(rental{Key: 2, Row: Rental{2, 20}})
		links.End()
		rentals.End()
		weirtest.Run(t, program, weirtest.Capture("out", &after), weirtest.From(saved)).Wait()
		got := map[int64]int64{}
		for _, c := range slices.Concat(before, after) {
			if got[c.Key] = c.Row.Cents; c.Kind == weir.Delete {
				delete(got, c.Key)
			}
		}
		if want := map[int64]int64{8: 123, 9: 23}; !maps.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", backend, got, want)
		}
	}
}
