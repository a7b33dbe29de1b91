package cdc

import (
	"context"
	"fmt"
	"time"

	"github.com/weirstream/weir/internal/base/backoff"
)

// observation is what the source has last seen of the server, apart from its log. It is immutable.
type observation struct {
	catalog  *catalog
	origin   origin         // with the facts of catalog
	attached *newPartitions // as of catalog

	fingerprint string   // of the rows that catalog was read from, or of older ones
	snapshot    snapshot // catalog has the changes of these transactions
	flushed     lsn      // the end of the log at the time at
	at          time.Time
	skew        time.Duration // this host's clock minus the server's
}

// pollQuery is cheap enough to run each second. Its last column changes with the rows of the
// catalogue that matter to the tables $1 with the relations $2.
const pollQuery = `SELECT pg_current_snapshot(), pg_current_wal_flush_lsn(), (extract(epoch FROM clock_timestamp()) * 1000)::bigint,
	(SELECT sum(hashtextextended(version::text, 0)) FROM (
		SELECT xmin FROM pg_class WHERE oid = ANY ($1::oid[] || $2::oid[])
		UNION ALL SELECT xmin FROM pg_namespace WHERE oid = ANY (ARRAY(SELECT relnamespace FROM pg_class WHERE oid = ANY ($1::oid[])))
		UNION ALL SELECT xmin FROM pg_attribute WHERE attrelid = ANY ($1::oid[]) AND attnum > 0
		UNION ALL SELECT xmin FROM pg_attrdef WHERE adrelid = ANY ($1::oid[])
		UNION ALL SELECT xmin FROM pg_index WHERE indrelid = ANY ($1::oid[]) AND indisprimary
		UNION ALL SELECT xmin FROM pg_inherits
		UNION ALL SELECT xmin FROM pg_enum
		UNION ALL SELECT xmin FROM pg_publication
		UNION ALL SELECT xmin FROM pg_publication_rel) versions (version))`

// poll updates the fields of o that pollQuery returns.
func (s *session) poll(ctx context.Context, o *observation) error {
	var tables, relations []uint32
	for _, t := range o.catalog.tables {
		tables = append(tables, t.oid)
		for _, l := range t.leaves {
			relations = append(relations, l.oid)
		}
	}
	row, err := s.row(ctx, pollQuery, arrayOf(tables), arrayOf(relations))
	if err != nil {
		return err
	}
	o.at = time.Now()
	o.skew = o.at.Sub(time.UnixMilli(int64(numberOf(row[2]))))
	o.fingerprint = row[3]
	if o.snapshot, err = parseSnapshot(row[0]); err != nil {
		return err
	}
	o.flushed, err = parseLSN(row[1])
	return err
}

// watch verifies the catalogue while the stream holds the slot, and shows the standbys that hold back
// the stream. It also ends the stream when the server shuts down, which would otherwise wait until a
// job under back pressure has read everything.
func (f *follower) watch(ctx context.Context) error {
	defer f.waiting(nil)
	var awaited []awaitedSlot
	for {
		if err := backoff.Sleep(ctx, reportEvery); err != nil {
			return err
		}
		o := *f.observed.Load()
		known := o.fingerprint
		if err := f.control.poll(ctx, &o); err != nil {
			return err
		}
		if o.fingerprint != known {
			if err := f.reread(ctx, &o); err != nil {
				return err
			}
		}
		f.observed.Store(&o)
		if o.catalog.version >= failoverVersion && !f.drill { // a drill's copy is no failover slot
			now, err := f.control.readAwaited(ctx)
			if err != nil {
				return err
			}
			f.waiting(heldBack(now, awaited))
			awaited = now
		}
	}
}

// reread updates o after a change of the catalogue.
func (f *follower) reread(ctx context.Context, o *observation) (err error) {
	if o.catalog, err = f.control.describe(ctx, o.origin.publication, f.tables); err != nil {
		return err
	}
	var warnings []string
	if o.origin, warnings, err = f.continued(o.origin, o.catalog, false); err != nil {
		return err
	}
	f.warnAgain(warnings...)
	f.warn(o.catalog.hazards()...)
	o.attached, err = f.control.findNewPartitions(ctx, o.origin, o.catalog)
	return err
}

// warnOfVanished warns of the relations whose rows were ignored, and which the publication has lost
// since. One may be a partition that has come and gone before it could be loaded.
func (f *follower) warnOfVanished(o *observation) {
	partitioned := find(o.catalog.tables, (*table).partitioned) != nil
	for oid, u := range f.unread {
		if o.catalog.publication.relations[oid] || !o.snapshot.sees(u.xid) {
			continue
		}
		delete(f.unread, oid)
		if partitioned {
			f.warn(fmt.Sprintf("the log has changes of %s, which was dropped, detached or unpublished before the job has read them; "+
				"if that relation (OID %d) was a partition of one of the job's tables, the job has not emitted them", u.name, oid))
		}
	}
}

// mayLackRows reports whether ignored rows may belong to a partition that is newer than o.
func (f *follower) mayLackRows(o *observation) bool {
	for oid := range f.unread {
		if !o.catalog.publication.relations[oid] {
			return find(o.catalog.tables, (*table).partitioned) != nil
		}
	}
	return false
}
