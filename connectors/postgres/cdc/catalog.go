package cdc

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
)

// yes is true, as the server writes it.
const yes = "t"

// catalog is what the server says about itself, a publication and some tables. No query of this file
// locks a table, so none delays a migration or waits for one.
type catalog struct {
	server
	version  int // 150004 for 15.4
	end      lsn // of the log
	walLevel string

	user                string // quoted
	replicates, creates bool   // the user has the attribute REPLICATION; it may create in the database

	publication publication
	tables      []*table
}

type publication struct {
	name      string
	revision       // empty if the publication does not exist
	complete  bool // it has all kinds of changes, and lists its tables
	viaRoot   bool // publish_via_partition_root
	generates bool // it has the stored generated columns, which only servers from generatedVersion on can publish
	owned     bool
	entries   int
	relations map[uint32]bool // its tables and their partitions
}

func (p *publication) exists() bool { return p.version != "" }

// hides reports whether the log may have the changes of t under the name of an ancestor. It then lacks
// a partition's TRUNCATE.
func (p *publication) hides(t *table) bool {
	return p.viaRoot && (t.partitioned() || t.isPartition && p.entries > 1)
}

func (c *catalog) named(name string) *table {
	return find(c.tables, func(t *table) bool { return t.name == name })
}

const (
	serverQuery = `SELECT system_identifier, ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint,
			current_setting('server_version_num'), pg_current_wal_insert_lsn(), current_setting('wal_level'),
			quote_ident(rolname), rolreplication OR rolsuper, has_database_privilege(current_database(), 'CREATE')
		FROM pg_control_system(), pg_roles WHERE rolname = session_user`

	publicationQuery = `SELECT format('%s.%s', oid, xmin), concat_ws(' ', pubowner, pubviaroot, to_jsonb(p) ->> 'pubgencols'),
			pubinsert AND pubupdate AND pubdelete AND pubtruncate AND NOT puballtables
				AND NOT EXISTS (SELECT FROM pg_publication_namespace WHERE pnpubid = p.oid),
			pubviaroot, to_jsonb(p) ->> 'pubgencols' = 's', pg_has_role(pubowner, 'USAGE'),
			(SELECT count(*) FROM pg_publication_rel WHERE prpubid = p.oid),
			(WITH RECURSIVE r (oid) AS (SELECT prrelid FROM pg_publication_rel WHERE prpubid = p.oid
				UNION SELECT inhrelid FROM r JOIN pg_inherits ON inhparent = r.oid) SELECT string_agg(oid::text, ' ') FROM r)
		FROM pg_publication p WHERE pubname = $1`

	// to_regclass would fail for a schema that the user may not use.
	tableQuery = `SELECT c.oid, format('%I.%I', nspname, relname), quote_ident(nspname), relkind, relispartition,
			has_schema_privilege(n.oid, 'USAGE'), has_table_privilege(c.oid, 'SELECT'), pg_has_role(relowner, 'USAGE'), row_security_active(c.oid)
		FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
		WHERE relname = $1 AND (nspname = $2 OR $2 = '' AND c.oid = to_regclass($3))`

	treeQuery = `WITH RECURSIVE tree (oid, attachment) AS (SELECT $1::oid, '' UNION ALL
			SELECT inhrelid, attachment || '/' || i.xmin FROM tree JOIN pg_inherits i ON inhparent = tree.oid WHERE NOT inhdetachpending)
		SELECT c.oid, format('%I.%I', nspname, relname), attachment, relfilenode, relkind, relpersistence, relreplident,
			has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT') AND NOT row_security_active(c.oid),
			CASE WHEN reltoastrelid <> 0 THEN LEAST(current_setting('block_size')::int / 4 - 16,
				(SELECT option_value::int FROM pg_options_to_table(reloptions) WHERE option_name = 'toast_tuple_target')) END,
			(SELECT string_agg(t.attnum::text, ' ' ORDER BY a.attnum) FROM pg_attribute a JOIN pg_attribute t USING (attname)
				WHERE a.attrelid = c.oid AND t.attrelid = $1 AND a.attnum > 0),
			r.oid, prqual IS NOT NULL OR prattrs IS NOT NULL
		FROM tree JOIN pg_class c ON c.oid = tree.oid JOIN pg_namespace n ON n.oid = relnamespace
			LEFT JOIN pg_publication_rel r ON prrelid = c.oid AND prpubid = (SELECT oid FROM pg_publication WHERE pubname = $2)
		ORDER BY c.oid`

	// othersQuery finds the other publications of the relations $1 and of the ancestors of the table $2.
	othersQuery = `WITH c AS (SELECT oid, relnamespace FROM pg_class WHERE oid = ANY ($1::oid[] || ARRAY(SELECT pg_partition_ancestors($2::oid)::oid)))
		SELECT pubname, EXISTS (SELECT FROM pg_publication_rel JOIN c ON c.oid = prrelid WHERE prpubid = p.oid AND prattrs IS NOT NULL),
			to_jsonb(p) ->> 'pubgencols' <> 's'
		FROM pg_publication p WHERE pubname <> $3 AND (pubupdate OR pubdelete) AND (puballtables
			OR oid IN (SELECT prpubid FROM pg_publication_rel JOIN c ON c.oid = prrelid)
			OR oid IN (SELECT pnpubid FROM pg_publication_namespace JOIN c ON relnamespace = pnnspid)) ORDER BY 1`

	// A change of the type creates the default again. The id of that is the better version, because
	// VACUUM FULL updates the entry of a column that was added with a default. Support function 4 of
	// a B-tree says that equal values are identical.
	columnsQuery = `SELECT attname, atttypid, base.oid,
			'::' || format_type(atttypid, -1) || COALESCE((SELECT format(' COLLATE %I.%I', nspname, collname)
				FROM pg_collation l JOIN pg_namespace n ON n.oid = collnamespace WHERE l.oid = attcollation), ''),
			format('number %s, type %s', attnum, atttypid),
			COALESCE((SELECT 'default ' || oid FROM pg_attrdef WHERE adrelid = attrelid AND adnum = attnum), a.xmin::text),
			attgenerated, attstorage,
			(SELECT n FROM pg_index, unnest(indkey::int2[]) WITH ORDINALITY k (number, n)
				WHERE indrelid = attrelid AND indisprimary AND indisvalid AND indimmediate AND number = attnum AND n <= indnkeyatts) AS place, attcollation, attnum, atttypmod >= 0,
			NOT EXISTS (SELECT FROM pg_collation WHERE oid = attcollation AND NOT collisdeterministic) AND EXISTS (
				SELECT FROM pg_index, unnest(indkey::int2[], indclass::oid[]) k (number, class), pg_opclass o, pg_amproc
				WHERE indrelid = attrelid AND indisprimary AND number = attnum AND o.oid = class AND amprocfamily = opcfamily AND amprocnum = 4),
			attlen, base.modifier
		FROM pg_attribute a, LATERAL (WITH RECURSIVE d (oid, modifier, depth) AS (SELECT atttypid, atttypmod, 0 UNION ALL
				SELECT typbasetype, typtypmod, depth + 1 FROM d JOIN pg_type t ON t.oid = d.oid WHERE typbasetype <> 0)
			SELECT * FROM d ORDER BY depth DESC LIMIT 1) base
		WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped ORDER BY place`

	// typesQuery leaves out the composite types and their arrays, because each table has one of both.
	typesQuery = `SELECT t.oid, format_type(t.oid, NULL) FROM pg_type t LEFT JOIN pg_type e ON e.oid = t.typelem
		WHERE t.typrelid = 0 AND COALESCE(e.typrelid, 0) = 0`

	labelsQuery = `WITH RECURSIVE t (name, type) AS (SELECT attname, atttypid FROM pg_attribute WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped
			UNION SELECT name, GREATEST(typbasetype, typelem) FROM t JOIN pg_type p ON p.oid = type WHERE typbasetype <> 0 OR typelem <> 0)
		SELECT name, e.oid, enumlabel FROM t JOIN pg_enum e ON enumtypid = type ORDER BY 2`
)

// describe reads the catalogue, in one snapshot.
func (s *session) describe(ctx context.Context, publication string, tables []*config) (*catalog, error) {
	if err := s.exec(ctx, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"); err != nil {
		return nil, err
	}
	c, err := s.describeServer(ctx)
	if err != nil {
		return nil, err
	}
	if c.publication, err = s.describePublication(ctx, publication); err != nil {
		return nil, err
	}
	types, err := s.describeTypes(ctx)
	if err != nil {
		return nil, err
	}
	for _, config := range tables {
		t := &table{config: config, types: types}
		if err := s.describeTable(ctx, t, publication); err != nil {
			return nil, err
		}
		c.tables = append(c.tables, t)
	}
	return c, s.exec(ctx, "COMMIT")
}

func (s *session) describeServer(ctx context.Context) (*catalog, error) {
	row, err := s.row(ctx, serverQuery)
	if err != nil {
		return nil, err
	}
	c := &catalog{
		server: server{row[0], uint64(oidOf(row[1]))}, version: numberOf(row[2]), walLevel: row[4],
		user: row[5], replicates: row[6] == yes, creates: row[7] == yes,
	}
	if c.version < minVersion {
		return nil, refuse("the server has version %d, and the source needs PostgreSQL 15 or later", c.version/10000)
	}
	c.end, err = parseLSN(row[3])
	return c, err
}

func (s *session) describeTypes(ctx context.Context) (typeNames, error) {
	rows, err := s.query(ctx, typesQuery)
	names := typeNames{}
	for _, row := range rows {
		names[oidOf(row[0])] = row[1]
	}
	return names, err
}

func (s *session) describePublication(ctx context.Context, name string) (publication, error) {
	row, err := s.row(ctx, publicationQuery, name)
	if row == nil {
		return publication{name: name}, err
	}
	p := publication{
		name: name, revision: revision{row[0], row[1]}, complete: row[2] == yes, viaRoot: row[3] == yes, generates: row[4] == yes,
		owned: row[5] == yes, entries: numberOf(row[6]), relations: map[uint32]bool{},
	}
	for _, oid := range oidsOf(row[7]) {
		p.relations[oid] = true
	}
	return p, nil
}

// qualifiedName is the name of a table. An empty schema stands for the search path.
type qualifiedName struct{ schema, table string }

// meaningsOf returns the tables that a name in the program can mean, in the order of their precedence.
// Schemas and tables can have dots in their names, and the name of the database may precede both.
func meaningsOf(name string) (all []qualifiedName) {
	for i := len(name) - 2; i > 0; i-- {
		if name[i] == '.' {
			all = append(all, qualifiedName{name[:i], name[i+1:]})
		}
	}
	all = append(all, qualifiedName{"", name})
	if parts := strings.Split(name, "."); len(parts) > 1 && parts[len(parts)-1] != "" {
		all = append(all, qualifiedName{parts[len(parts)-2], parts[len(parts)-1]})
	}
	return all
}

// findTable returns the row of tableQuery for a name in the program, or nil if there is no such table.
func (s *session) findTable(ctx context.Context, name string) ([]string, error) {
	for _, n := range meaningsOf(name) {
		row, err := s.row(ctx, tableQuery, n.table, n.schema, pgx.Identifier{n.table}.Sanitize())
		if row != nil || err != nil {
			return row, err
		}
	}
	return nil, nil
}

func (s *session) describeTable(ctx context.Context, t *table, publication string) error {
	row, err := s.findTable(ctx, t.name)
	if row == nil {
		return err
	}
	*t = table{
		config: t.config, types: t.types, oid: oidOf(row[0]), quoted: row[1], schema: row[2], kind: row[3], isPartition: row[4] == yes,
		reachable: row[5] == yes, readable: row[6] == yes, owned: row[7] == yes, secured: row[8] == yes,
	}
	if err := s.describeLeaves(ctx, t, publication); err != nil {
		return err
	}
	return s.describeColumns(ctx, t)
}

func (s *session) describeLeaves(ctx context.Context, t *table, publication string) error {
	rows, err := s.query(ctx, treeQuery, fmt.Sprint(t.oid), publication)
	if err != nil {
		return err
	}
	var tree []uint32
	t.inherited = len(rows) > 1 && !t.partitioned()
	for _, row := range rows {
		l := &leaf{
			relation:    relation{oid: oidOf(row[0]), quoted: row[1], attachment: row[2], file: row[3]},
			persistence: row[5], identity: row[6], readable: row[7] == yes, toastAbove: numberOf(row[8]), order: oidsOf(row[9]),
		}
		if row[4] == "r" {
			t.leaves = append(t.leaves, l)
		}
		if l.oid == t.oid {
			t.entry = row[10]
		}
		t.filtered = t.filtered || row[11] == yes
		tree = append(tree, l.oid)
	}
	rows, err = s.query(ctx, othersQuery, arrayOf(tree), fmt.Sprint(t.oid), publication)
	for _, row := range rows {
		t.others = append(t.others, row[0])
		if row[1] == yes {
			t.narrowed = append(t.narrowed, row[0])
		}
		if row[2] == yes {
			t.ungenerated = append(t.ungenerated, row[0])
		}
	}
	return err
}

func (s *session) describeColumns(ctx context.Context, t *table) error {
	rows, err := s.query(ctx, columnsQuery, fmt.Sprint(t.oid))
	if err != nil {
		return err
	}
	labels, err := s.query(ctx, labelsQuery, fmt.Sprint(t.oid))
	for _, row := range rows {
		c := column{
			name: row[0], number: oidOf(row[10]), oid: oidOf(row[1]), base: oidOf(row[2]), cast: row[3], identity: row[4], version: row[5],
			generated: row[6], storage: row[7],
		}
		c.width = widthOf(c.base, numberOf(row[13]), numberOf(row[14]))
		c.ambiguous = row[8] != "" && row[12] != yes && c.base != pgtype.NumericOID
		c.padded = c.base == pgtype.NumericOID && row[11] != yes
		for _, l := range labels {
			if l[0] == c.name {
				c.labels = append(c.labels, [2]string{l[1], l[2]})
			}
		}
		if t.all = append(t.all, c); row[8] != "" {
			c.identity += ", collation " + row[9] // it decides which chunk has a key
			t.key = append(t.key, c)
		}
	}
	return err
}

// numberOf returns a number that the server has written, or 0 for NULL.
func numberOf(text string) int {
	n, _ := strconv.Atoi(text)
	return n
}

func oidOf(text string) uint32 {
	n, _ := strconv.ParseUint(text, 10, 32) // the server has written an oid
	return uint32(n)
}

func oidsOf(text string) (oids []uint32) {
	for field := range strings.FieldsSeq(text) {
		oids = append(oids, oidOf(field))
	}
	return oids
}

// arrayOf returns an array of OIDs as the server reads it.
func arrayOf(oids []uint32) string {
	return strings.NewReplacer("[", "{", " ", ",", "]", "}").Replace(fmt.Sprint(oids))
}
