// Command rentals keeps two views of eight tables of a video shop: the revenue by country and day,
// and the rentals by rating and language. TestCompiledFunctions measures what its compilation takes.
package main

import (
	"flag"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/postgres"
	"github.com/weirstream/weir/connectors/postgres/cdc"
	"github.com/weirstream/weir/connectors/sqltable"
)

// The rows of the source's tables.
type (
	Payment struct {
		CustomerID  int32
		Cents       int64
		PaymentDate time.Time
	}
	Customer struct {
		AddressID int32
		Active    bool
	}
	Address struct{ CityID int32 }
	City    struct {
		City    string
		Country string
	}
	Rental struct {
		InventoryID int32
		RentalDate  time.Time
		ReturnDate  *time.Time
	}
	Inventory struct{ FilmID, StoreID int32 }
	Film      struct {
		Rating     string
		LanguageID *int32
	}
	Language struct{ Name string }
)

// The keys that have several columns.
type (
	PaymentKey struct {
		PaymentID   int32
		PaymentDate time.Time
	}
	CountryDay struct{ Country, Day string }
	Genre      struct{ Rating, Language string }
)

// The rows of the views.
type (
	Place struct{ Country string }
	Sale  struct {
		Country string
		Cents   int64
		At      time.Time
	}
	Revenue struct {
		Cents    int64 `aggregate:"sum"`
		Payments int64 `aggregate:"count"`
	}
	Loan struct {
		Genre Genre
		At    time.Time
	}
	Demand struct {
		Rentals int64     `aggregate:"count"`
		Latest  time.Time `aggregate:"max"`
	}
)

func main() { weir.Main(build, weir.Checkpoint(time.Second)) }

func build(env *weir.Env) error {
	fs := flag.NewFlagSet("rentals", flag.ContinueOnError)
	address := fs.String("database", "", "`address` of the PostgreSQL database")
	if err := env.ParseFlags(fs); err != nil {
		return err
	}
	db := postgres.Database(*address)

	p := cdc.Of[PaymentKey, Payment]("payment")
	c := cdc.Of[int32, Customer]("customer")
	a := cdc.Of[int32, Address]("address")
	t := cdc.Of[int32, City]("city")
	r := cdc.Of[int64, Rental]("rental")
	i := cdc.Of[int32, Inventory]("inventory")
	f := cdc.Of[int32, Film]("film")
	l := cdc.Of[int32, Language]("language")
	shop := env.From("shop", cdc.Tables(db, "rentals", p, c, a, t, r, i, f, l))
	payments := weir.AsTable("payment-rows", shop.Pick("payments", p))
	customers := weir.AsTable("customer-rows", shop.Pick("customers", c))
	addresses := weir.AsTable("address-rows", shop.Pick("addresses", a))
	cities := weir.AsTable("city-rows", shop.Pick("cities", t))
	rentals := weir.AsTable("rental-rows", shop.Pick("rentals", r))
	inventory := weir.AsTable("inventory-rows", shop.Pick("inventory", i))
	films := weir.AsTable("film-rows", shop.Pick("films", f))
	languages := weir.AsTable("language-rows", shop.Pick("languages", l))

	places := addresses.Join("places", cities, func(_ int32, a Address) (int32, bool) { return a.CityID, true },
		func(_ Address, c City) Place { return Place{c.Country} })
	homes := customers.Filter("active", func(_ int32, c Customer) bool { return c.Active }).
		Join("homes", places, func(_ int32, c Customer) (int32, bool) { return c.AddressID, true },
			func(_ Customer, p Place) Place { return p })
	revenue := payments.Join("sales", homes, func(_ PaymentKey, p Payment) (int32, bool) { return p.CustomerID, true },
		func(p Payment, home Place) Sale { return Sale{home.Country, p.Cents, p.PaymentDate} }).
		GroupBy("revenue", func(_ PaymentKey, s Sale) (CountryDay, Revenue) {
			return CountryDay{s.Country, s.At.Format(time.DateOnly)}, Revenue{Cents: s.Cents}
		})

	genres := films.LeftJoin("genres", languages, func(_ int32, f Film) (int32, bool) {
		if f.LanguageID == nil {
			return 0, false
		}
		return *f.LanguageID, true
	}, func(f Film, l Language, _ bool) Genre { return Genre{f.Rating, l.Name} })
	copies := inventory.Join("copies", genres, func(_ int32, i Inventory) (int32, bool) { return i.FilmID, true },
		func(_ Inventory, g Genre) Genre { return g })
	demand := rentals.Join("loans", copies, func(_ int64, r Rental) (int32, bool) { return r.InventoryID, true },
		func(r Rental, g Genre) Loan { return Loan{g, r.RentalDate} }).
		Map("days", func(_ int64, l Loan) Loan { return Loan{l.Genre, l.At.Truncate(24 * time.Hour)} }).
		GroupBy("demand", func(_ int64, l Loan) (Genre, Demand) { return l.Genre, Demand{Latest: l.At} })

	toRevenue := sqltable.Into[CountryDay, Revenue]("revenue", "country", "day")
	toDemand := sqltable.Into[Genre, Demand]("demand", "rating", "language")
	revenue.Changes().Map("write-revenue", toRevenue.Write).
		Union(demand.Changes().Map("write-demand", toDemand.Write)).
		To("views", sqltable.Transactions(db, toRevenue, toDemand))
	return nil
}
