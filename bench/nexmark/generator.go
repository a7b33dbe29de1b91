package nexmark

import (
	"fmt"
	"math"
	"math/bits"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/generator"
)

// Config describes the events. Its defaults and the constants below are those of Beam
// (NexmarkConfiguration; GeneratorConfig, PersonGenerator, AuctionGenerator, BidGenerator
// and PriceGenerator in org.apache.beam.sdk.nexmark.sources.generator).
type Config struct {
	Rate          uint64 // events per second of event time
	OutOfOrder    uint64 // size of the groups in which events are shuffled; 1: events are in order
	ActivePeople  uint64 // number of newest people who bid and sell
	InFlight      uint64 // average number of open auctions
	HotAuctions   uint64 // one in so many bids is not for a hot auction
	HotSellers    uint64 // one in so many auctions is not by a hot seller
	HotBidders    uint64 // one in so many bids is not by a hot bidder
	PersonBytes   int    // approximate size of a Person
	AuctionBytes  int
	BidBytes      int
	SideInputRows uint64 // for q13
}

// Default returns the defaults of Beam, except for the order of events: they are in order
// there (OutOfOrder 1), and shuffled here, as in real streams.
func Default() Config {
	return Config{
		Rate: defaultRate, OutOfOrder: defaultGroup, ActivePeople: 1000, InFlight: 100,
		HotAuctions: 2, HotSellers: 4, HotBidders: 4,
		PersonBytes: 200, AuctionBytes: 500, BidBytes: 100, SideInputRows: 500,
	}
}

const (
	// The generator divides by these as constants, as that of Flink does. Three divisions by a
	// variable would take longer than the rest of a bid.
	defaultRate, defaultGroup = 10_000, 100

	// Of 50 events, the first is a person, 3 are auctions and 46 are bids.
	people, auctions, bids = 1, 3, 46
	epoch                  = people + auctions + bids

	firstPerson, firstAuction, firstCategory = 1000, 1000, 10

	categories = 5   // few, so that small inputs have results
	hotBatch   = 100 // one of so many consecutive people or auctions is hot
	lead       = 10  // number of ids that are used before their person or auction exists

	// Shuffle is the step with which a group is permuted. It is a prime.
	Shuffle = 953
)

// baseTime is the time of event 0: 2015-07-15, NexmarkUtils.BASE_TIME.
var baseTime = time.Date(2015, 7, 15, 0, 0, 0, 0, time.UTC).UnixMilli()

var (
	states     = [...]string{"AZ", "CA", "ID", "OR", "WA", "WY"}
	cities     = [...]string{"Phoenix", "Los Angeles", "San Francisco", "Boise", "Portland", "Bend", "Redmond", "Seattle", "Kent", "Cheyenne"}
	firstNames = [...]string{"Peter", "Paul", "Luke", "John", "Saul", "Vicky", "Kate", "Julie", "Sarah", "Deiter", "Walter"}
	lastNames  = [...]string{"Shultz", "Abrams", "Spencer", "White", "Bartels", "Walton", "Smith", "Jones", "Noris"}
)

// Source returns a source of n events; if n < 0 it has no end. Its subtasks read events at
// the same pace.
func (c Config) Source(n int64, opts ...generator.Option) weir.Source[Event] {
	return generator.Range(n, c.Event, append([]generator.Option{generator.Interleaved()}, opts...)...)
}

// Events returns a stream of n events with their event times.
func Events(env *weir.Env, c Config, n int64, opts ...generator.Option) *weir.Stream[Event] {
	return Timed(env.From("events", c.Source(n, opts...)), c)
}

// Timed sets the event times of events. The generator always has more to read, so its
// splits are never idle.
func Timed(events *weir.Stream[Event], c Config) *weir.Stream[Event] {
	return events.Watermarks("time", Event.At, weir.OutOfOrder[Event](c.Bound()), weir.Idleness(0))
}

// Bound returns the highest delay of an event compared with newer ones.
func (c Config) Bound() time.Duration {
	if c.OutOfOrder == 1 {
		return 0
	}
	return time.Duration(c.time(c.OutOfOrder)-c.time(0)+1) * time.Millisecond // times are rounded
}

// Check returns an error if the events can't be generated.
func (c Config) Check() error {
	switch {
	case c.Rate == 0 || c.OutOfOrder == 0 || c.HotAuctions == 0 || c.HotSellers == 0 || c.HotBidders == 0 || c.SideInputRows == 0:
		return fmt.Errorf("nexmark: a rate, group, ratio or number of rows of 0 is not possible: %+v", c)
	case c.OutOfOrder%Shuffle == 0:
		return fmt.Errorf("nexmark: groups of %d events can't be shuffled: the size must not be a multiple of %d", c.OutOfOrder, Shuffle)
	case c.Rate > 1_000_000 || c.InFlight > 1_000_000 || c.ActivePeople > 1_000_000 || c.OutOfOrder > 1_000_000:
		return fmt.Errorf("nexmark: at most a million events a second, auctions in flight, active people and events in a group: %+v", c)
	}
	return nil
}

// time returns the event time of event number i.
func (c *Config) time(i uint64) int64 {
	high, low := bits.Mul64(i, 1000)
	if high == 0 && c.Rate == defaultRate {
		return baseTime + int64(low/defaultRate)
	}
	ms, _ := bits.Div64(high, low, c.Rate)
	return baseTime + int64(ms)
}

// Event returns the i-th event in the order of reading. Its number, which determines its
// time and kind, is another one in the same group.
func (c *Config) Event(i uint64) Event {
	var id uint64
	if c.OutOfOrder == defaultGroup {
		id = shuffled(i, defaultGroup)
	} else {
		id = shuffled(i, c.OutOfOrder)
	}
	r := random(mix(id))
	switch at := c.time(id); {
	case id%epoch < people:
		return Event{Person: c.person(id, &r, at)}
	case id%epoch < people+auctions:
		return Event{Auction: c.auction(id, &r, at)}
	default:
		return Event{Bid: c.bid(id, &r, at)}
	}
}

// shuffled returns the number of the i-th event, if events are shuffled in groups of that size.
func shuffled(i, group uint64) uint64 { return i - i%group + i%group*Shuffle%group }

func (c *Config) person(id uint64, r *random, at int64) *Person {
	p := &Person{
		ID:         lastPerson(id) + firstPerson,
		Name:       pick(r, firstNames[:]) + " " + pick(r, lastNames[:]),
		Email:      r.text(7) + "@" + r.text(5) + ".com",
		CreditCard: fmt.Sprintf("%04d %04d %04d %04d", r.below(10000), r.below(10000), r.below(10000), r.below(10000)),
		City:       pick(r, cities[:]), State: pick(r, states[:]), At: at,
	}
	p.Extra = r.padding(8+len(p.Name)+len(p.Email)+len(p.CreditCard)+len(p.City)+len(p.State), c.PersonBytes)
	return p
}

func (c *Config) auction(id uint64, r *random, at int64) *Auction {
	a := &Auction{ID: lastAuction(id) + firstAuction, At: at}
	if r.below(c.HotSellers) > 0 {
		a.Seller = lastPerson(id)/hotBatch*hotBatch + firstPerson
	} else {
		a.Seller = c.anyPerson(id, r) + firstPerson
	}
	a.Category = firstCategory + r.below(categories)
	a.InitialBid = r.price()
	// On average, an auction is open until InFlight others have been opened.
	horizon := c.time(id+c.InFlight*epoch/auctions) - at
	a.Expires = at + 1 + int64(r.below(uint64(max(2*horizon, 1))))
	a.Item, a.Description = r.text(3+int(r.below(17))), r.text(3+int(r.below(97)))
	a.Reserve = a.InitialBid + r.price()
	a.Extra = r.padding(8+len(a.Item)+len(a.Description)+5*8, c.AuctionBytes)
	return a
}

func (c *Config) bid(id uint64, r *random, at int64) Bid {
	b := Bid{At: at}
	if r.below(c.HotAuctions) > 0 {
		b.Auction = lastAuction(id)/hotBatch*hotBatch + firstAuction
	} else {
		b.Auction = c.anyAuction(id, r) + firstAuction
	}
	if r.below(c.HotBidders) > 0 { // another person than the hot seller
		b.Bidder = lastPerson(id)/hotBatch*hotBatch + 1 + firstPerson
	} else {
		b.Bidder = c.anyPerson(id, r) + firstPerson
	}
	b.Price = r.price()
	b.Extra = r.padding(4*8, c.BidBytes)
	return b
}

// lastPerson returns the number of the newest person at event number id, from 0.
func lastPerson(id uint64) uint64 { return id / epoch * people }

// lastAuction returns the number of the newest auction at event number id, from 0. It is 0
// if there is none yet.
func lastAuction(id uint64) uint64 {
	n, offset := id/epoch*auctions, id%epoch
	switch {
	case offset < people:
		return max(n, 1) - 1
	case offset < people+auctions:
		return n + offset - people
	}
	return n + auctions - 1
}

// anyPerson returns one of the active people, or of the next few.
func (c *Config) anyPerson(id uint64, r *random) uint64 {
	n := lastPerson(id) + 1
	active := min(n, c.ActivePeople)
	return n - active + r.below(active+lead)
}

// anyAuction returns an auction that is probably open, or one of the next few.
func (c *Config) anyAuction(id uint64, r *random) uint64 {
	last := lastAuction(id)
	first := last - min(last, c.InFlight)
	return first + r.below(last-first+1+lead)
}

// mix is the output function of splitmix64.
func mix(z uint64) uint64 {
	z += 0x9E3779B97F4A7C15
	z = (z ^ z>>30) * 0xBF58476D1CE4E5B9
	z = (z ^ z>>27) * 0x94D049BB133111EB
	return z ^ z>>31
}

// random is a splitmix64 generator for one event.
type random uint64

func (r *random) next() uint64 {
	v := mix(uint64(*r))
	*r += 0x9E3779B97F4A7C15
	return v
}

// below returns a number from 0 to n−1.
func (r *random) below(n uint64) uint64 {
	v, _ := bits.Mul64(r.next(), n)
	return v
}

func pick(r *random, all []string) string { return all[r.below(uint64(len(all)))] }

// priceSteps is the number of sections of the price range. Prices are distributed evenly
// within a section.
const priceSteps = 1 << 12

// prices are 100·10^(6x) cents for x = 0 … 1, that is $1 to $1,000,000, distributed evenly
// by their logarithm.
var prices = func() (p [priceSteps + 1]uint64) {
	for i := range p {
		p[i] = uint64(math.Round(100 * math.Pow(10, 6*float64(i)/priceSteps)))
	}
	return p
}()

func (r *random) price() uint64 {
	v := r.next()
	i := v % priceSteps
	more, _ := bits.Mul64(v, prices[i+1]-prices[i])
	return prices[i] + more
}

// letters is the text from which random texts are cut. Texts start in the first 2^16
// letters; the rest is for the length of the last ones.
var letters = func() string {
	const limit = 1 << 12
	b := make([]byte, 1<<16+limit)
	r := random(1)
	for i := range b {
		b[i] = 'a' + byte(r.below(26))
	}
	return string(b)
}()

// text returns n letters.
func (r *random) text(n int) string {
	at := int(r.next() % (1 << 16))
	return letters[at : at+n]
}

// padding returns text that brings a record of has bytes to about want bytes. The length of
// the text varies by up to a fifth.
func (r *random) padding(has, want int) string {
	if has >= want {
		return ""
	}
	want -= has
	some := uint64(want+2) / 5
	return r.text(min(want-int(some)+int(r.below(2*some+1)), 1<<12))
}
