package cdc

import (
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
)

const (
	// minVersion is that of the oldest server whose catalogue the source can read.
	minVersion = 150000
	// From failoverVersion on, standbys can keep copies of a slot.
	failoverVersion = 170000
	// From generatedVersion on, the server refuses the updates and deletes of a table whose replica
	// identity has a generated column that one of its publications lacks.
	generatedVersion = 180000
)

// needs collects all that keeps a job from reading its tables, so that one error has all statements.
type needs struct {
	causes     []string
	tables     map[string][]string // by cause
	statements []string
	// unmended is set if a cause has no statement. No table may then be published: if one lacks a
	// replica identity, the server refuses the application's updates.
	unmended bool
}

// add notes a cause, and the statement that mends it. table and statement may be "".
func (n *needs) add(table, cause, statement string) {
	if n.tables == nil {
		n.tables = map[string][]string{}
	}
	n.causes = appendNew(n.causes, cause)
	n.tables[cause] = appendNew(n.tables[cause], table)
	n.statements = appendNew(n.statements, statement)
	n.unmended = n.unmended || statement == ""
}

func appendNew(texts []string, text string) []string {
	if text == "" || slices.Contains(texts, text) {
		return texts
	}
	return append(texts, text)
}

// seeRDS precedes the statements that need a superuser.
const seeRDS = "on Amazon RDS, which has no superuser, see docs/postgres-changes.md#amazon-rds"

// has reports whether a statement begins with these words.
func (n *needs) has(words string) bool {
	return slices.ContainsFunc(n.statements, func(s string) bool { return strings.HasPrefix(s, words) })
}

// String returns the causes, and then the statements in the order in which they must be run.
func (n *needs) String() string {
	var parts []string
	for _, cause := range n.causes {
		if tables := n.tables[cause]; tables != nil {
			cause = "table " + some(tables) + ": " + cause
		}
		parts = append(parts, cause)
	}
	if n.has("ALTER SYSTEM") || n.has("ALTER ROLE") {
		parts = append(parts, seeRDS)
	}
	statements := strings.Join(n.statements, "; ") + ";"
	switch {
	case n.has("ALTER SYSTEM"):
		parts = append(parts, "run these statements one by one, those with ALTER SYSTEM on each standby too, and restart the standbys and then the primary: "+statements)
	case n.statements != nil:
		parts = append(parts, "run: "+statements)
	}
	return strings.Join(parts, "; ")
}

func (n *needs) err() error {
	if n.causes == nil {
		return nil
	}
	return refuse("%v", n)
}

// addTable adds what would make the log of t incomplete, or its publication harm the application.
func (n *needs) addTable(c *catalog, t *table, db database) {
	if err := t.unreadable(c, db); err != nil {
		n.add(t.name, err.Error(), "")
		return
	}
	for _, l := range t.leaves {
		n.addLeaf(c, t, l)
	}
	if !t.reachable {
		n.add(t.name, "the user may not use its schema", "GRANT USAGE ON SCHEMA "+t.schema+" TO "+c.user)
	}
	if !t.readable {
		n.add(t.name, "the user may not read it", "GRANT SELECT ON "+t.quoted+" TO "+c.user)
	}
	if t.secured {
		n.add(t.name, "row security would filter the load but not the log", "ALTER ROLE "+c.user+" BYPASSRLS")
	}
}

// unreadable resolves t, and returns an error if it needs more than a statement.
func (t *table) unreadable(c *catalog, db database) error {
	if err := t.resolve(); err != nil {
		return err
	}
	switch {
	case t.inherited:
		return refuse("other tables inherit from it, whose keys need not differ from its own; use partitions, or read only the children")
	case t.kind != "r" && !t.partitioned():
		return refuse("it is not a table, so it has no log; read the tables that it is made of")
	case len(t.key) == 0:
		return refuse("it has no primary key, or an invalid or a deferrable one, so nothing identifies the row of a change; add one with ALTER TABLE %s ADD PRIMARY KEY (…)", t.quoted)
	}
	for _, column := range t.read {
		if column.generated != "" {
			return refuse("column %s is generated, which the source does not read; leave its field out with the tag sql:\"-\", and compute it in the job", column.name)
		}
	}
	if err := t.overlap(c); err != nil {
		return err
	}
	_, err := newDecoder(db, t)
	return err
}

// overlap returns an error if another table of the source has one of the relations of t.
func (t *table) overlap(c *catalog) error {
	for _, other := range c.tables {
		if other != t && slices.ContainsFunc(t.leaves, func(l *leaf) bool { return other.leaf(l.oid) != nil }) {
			return refuse("it shares rows with table %s; give the source only one of them", other.name)
		}
	}
	return nil
}

// addLeaf is the part of addTable for a relation.
func (n *needs) addLeaf(c *catalog, t *table, l *leaf) {
	alter := "ALTER TABLE " + l.quoted
	if l.persistence != "p" {
		n.add(t.name, "it is unlogged", alter+" SET LOGGED")
	}
	switch large, virtual := t.omissible(l), t.generated("v"); {
	case large != "" && t.againstFull() != "" && (l.identity != "f" || virtual != ""):
		n.add(t.name, "column "+large+" needs REPLICA IDENTITY FULL, with which the server refuses the application's updates, because "+
			t.againstFull()+", or remove the field", "")
	case virtual != "" && l.identity == "f":
		n.add(t.name, "the replica identity is FULL, so with a publication the server refuses the application's updates, because "+
			t.againstFull()+", or change the identity",
			alter+" REPLICA IDENTITY DEFAULT")
	case large != "" || l.identity == "f":
		if t.generated("s") != "" {
			n.addGenerated(c)
		}
		if l.identity != "f" {
			n.add(t.name, "column "+large+" can have large values (TOAST), which the log may omit", alter+" REPLICA IDENTITY FULL")
		}
	case l.identity != "d":
		n.add(t.name, "its replica identity is not the primary key, so the log would lack the keys", alter+" REPLICA IDENTITY DEFAULT")
	}
}

// againstFull returns why t must not have REPLICA IDENTITY FULL and what mends that, or "".
func (t *table) againstFull() string {
	switch {
	case t.generated("v") != "":
		return "column " + t.generated("v") + " is a virtual generated one; make it a stored one"
	case t.narrowed != nil:
		return "publication " + some(t.narrowed) + " has a list of its columns; publish all columns there"
	case t.ungenerated != nil && t.generated("s") != "":
		return "publication " + some(t.ungenerated) + " lacks its generated columns; set " + publishGenerated + " there if its subscribers allow that"
	}
	return ""
}

// addGenerated adds the option that the publication needs for stored generated columns, if it lacks that.
func (n *needs) addGenerated(c *catalog) {
	if p := &c.publication; c.version >= generatedVersion && p.exists() && !p.generates {
		n.add("", "the publication lacks generated columns, so the server refuses the updates of a table that has one and REPLICA IDENTITY FULL",
			p.statement("ALTER", "SET ("+publishGenerated+")"))
	}
}

const publishGenerated = "publish_generated_columns = stored"

func (p *publication) statement(verb, rest string) string {
	return strings.TrimSpace(verb + " PUBLICATION " + pgx.Identifier{p.name}.Sanitize() + " " + rest)
}

// addPublication adds what the publication lacks for some tables. It returns the statements that
// publish them instead, if the source can run these itself. own says whether it may alter an existing
// publication, which could otherwise be that of another subscriber.
func (n *needs) addPublication(c *catalog, tables []*table, own bool) (statements []string) {
	p := &c.publication
	unfit := p.exists() && (!p.complete || slices.ContainsFunc(tables, func(t *table) bool { return t.filtered }))
	var missing []string
	owned := true
	for _, t := range tables {
		if p.hides(t) && !unfit {
			n.add(t.name, "the publication would hide the TRUNCATE of a partition", p.statement("ALTER", "SET (publish_via_partition_root = false)"))
		}
		if t.entry == "" || unfit {
			missing = append(missing, "ONLY "+t.quoted)
			owned = owned && t.owned
		}
	}
	if missing == nil || n.unmended {
		return nil
	}
	// A statement that locks several tables could make a migration the victim of a deadlock.
	for _, name := range missing {
		statements = append(statements, p.statement("ALTER", "ADD TABLE "+name))
	}
	options := ""
	if c.version >= generatedVersion {
		options = " WITH (" + publishGenerated + ")"
	}
	names := "TABLE " + strings.Join(missing, ", ")
	create := p.statement("CREATE", "FOR "+names+options)
	add := p.statement("ALTER", "ADD "+names)
	const rename = "; give the source another name for its slot if something else uses the publication"
	switch {
	case unfit && own:
		n.add("", "publication "+p.name+" omits rows or columns; drop the tables with a filter or a list of columns from it", "")
	case unfit:
		n.add("", "publication "+p.name+" exists, and does not list the tables with all their changes"+rename, p.statement("DROP", "")+"; "+create)
	case !p.exists() && c.creates && owned:
		statements[0] = p.statement("CREATE", "FOR TABLE "+missing[0]+options)
		return statements
	case !p.exists():
		n.add("", "the user may not create the publication", create)
	case !own:
		n.add("", "publication "+p.name+" exists, and lacks tables"+rename, add)
	case p.owned && owned:
		return statements
	default:
		n.add("", "the user may not add tables to the publication", add)
	}
	return nil
}

// hazards returns warnings about the resolved tables of a job that runs. A migration or a new partition
// may have brought what a first start would refuse.
func (c *catalog) hazards() (warnings []string) {
	all := make([]needs, 1+len(c.tables))
	all[0].addGenerated(c)
	for i, t := range c.tables {
		n := &all[1+i]
		full := t.againstFull() == "" && t.logsOldRows()
		for _, l := range t.leaves {
			n.addLeaf(c, t, l)
			if full && l.identity == "d" {
				n.add(t.name, "only some partitions have REPLICA IDENTITY FULL, so the changes of the others lack their old rows",
					"ALTER TABLE "+l.quoted+" REPLICA IDENTITY FULL")
			}
		}
	}
	for i := range all {
		warnings = appendNew(warnings, all[i].String())
	}
	return appendNew(warnings, c.upgradeHazard())
}

// upgradeHazard returns a warning if an upgrade of the server to generatedVersion would make it refuse the
// application's updates, or "". The older server lacks the option that prevents that.
func (c *catalog) upgradeHazard() string {
	var tables, statements []string
	for _, t := range c.tables {
		if c.version >= generatedVersion || t.generated("s") == "" || !t.logsOldRows() {
			continue
		}
		tables = append(tables, t.name)
		for _, name := range slices.Concat([]string{c.publication.name}, t.others) {
			p := publication{name: name}
			statements = appendNew(statements, p.statement("ALTER", "SET ("+publishGenerated+")"))
		}
	}
	if tables == nil {
		return ""
	}
	others := ""
	if len(statements) > 1 {
		others = "; check beforehand that the subscribers of the other publications accept generated columns"
	}
	return fmt.Sprintf("table %s: after an upgrade to PostgreSQL 18 or later, the server will refuse the application's updates and deletes, "+
		"because the table is published, and has REPLICA IDENTITY FULL and a generated column%s; after the upgrade, and before the application writes, run: %s;",
		some(tables), others, strings.Join(statements, "; "))
}
