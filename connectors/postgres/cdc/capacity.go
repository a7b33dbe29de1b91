package cdc

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// What pg_basebackup needs, and with it the creation of a new standby.
const (
	backupSenders = 2
	backupSlots   = 1
)

// capacity is how the server's replication slots and WAL senders are used.
type capacity struct {
	maxSlots, maxSenders int
	slots                map[string]bool // by name: whether it is active
	idleStandbys         int             // physical slots that are not active
	senders              []sender

	synchronous string // synchronous_standby_names
	awaited     string // synchronized_standby_slots
	ownName     string // the application_name of the source
}

type sender struct {
	name     string
	physical bool
}

func (s *session) readCapacity(ctx context.Context) (*capacity, error) {
	row, err := s.row(ctx, `SELECT current_setting('max_replication_slots'), current_setting('max_wal_senders'),
		current_setting('synchronous_standby_names'), current_setting('synchronized_standby_slots', true), current_setting('application_name')`)
	if err != nil {
		return nil, err
	}
	c := &capacity{
		maxSlots: numberOf(row[0]), maxSenders: numberOf(row[1]), slots: map[string]bool{},
		synchronous: row[2], awaited: row[3], ownName: row[4],
	}
	// The senders come first, so that a source which connects in between does not count twice.
	senders, err := s.query(ctx, "SELECT r.application_name, datid IS NULL FROM pg_stat_replication r JOIN pg_stat_activity USING (pid)")
	if err != nil {
		return nil, err
	}
	for _, row := range senders {
		c.senders = append(c.senders, sender{row[0], row[1] == yes})
	}
	slots, err := s.query(ctx, "SELECT slot_name, active, slot_type = 'physical' AND NOT active FROM pg_replication_slots")
	for _, row := range slots {
		c.slots[row[0]] = row[1] == yes
		if row[2] == yes {
			c.idleStandbys++
		}
	}
	return c, err
}

var standbyCount = regexp.MustCompile(`(?i)^\s*(?:FIRST|ANY)?\s*(\d+)\s*\(`)

// isSynchronous reports whether synchronous_standby_names matches a name.
func (c *capacity) isSynchronous(name string) bool {
	for listed := range strings.SplitSeq(standbyCount.ReplaceAllString(c.synchronous, ""), ",") {
		listed = strings.Trim(listed, `) "`)
		if listed == "*" || listed != "" && strings.EqualFold(listed, name) {
			return true
		}
	}
	return false
}

// missingStandbys returns how many more standbys must connect before the application can commit.
func (c *capacity) missingStandbys() int {
	missing := min(1, len(strings.TrimSpace(c.synchronous)))
	if m := standbyCount.FindStringSubmatch(c.synchronous); m != nil {
		missing = numberOf(m[1])
	}
	for _, s := range c.senders {
		if c.isSynchronous(s.name) && (s.physical || s.name != c.ownName) {
			missing--
		}
	}
	return max(0, missing)
}

// starves reports whether a synchronous standby would find no free sender.
func (c *capacity) starves() bool { return len(c.senders)+c.missingStandbys() > c.maxSenders }

// addCapacity adds the limits that are too low for sources with these slots. With reserve it also
// demands room for the standbys and a base backup. Its statements always make that room.
func (n *needs) addCapacity(c *capacity, names []string, reserve bool) {
	slots, senders := len(c.slots), len(c.senders)
	for _, name := range names {
		active, exists := c.slots[name]
		if !exists {
			slots++
		}
		if !active {
			senders++
		}
	}
	demand := func(setting string, limit, used, spare int) {
		if used <= limit && (!reserve || used+spare <= limit) {
			return
		}
		statement := fmt.Sprintf("ALTER SYSTEM SET %s = %d", setting, used+spare)
		n.add("", fmt.Sprintf("%s is %d, but with this job %d are in use, and standbys and pg_basebackup need %d more", setting, limit, used, spare), statement)
		if len(names) > 1 {
			n.add("", fmt.Sprintf("the job has %d sources, and with cdc.Tables it would need only one slot and one sender", len(names)), statement)
		}
	}
	demand("max_replication_slots", c.maxSlots, slots, backupSlots)
	demand("max_wal_senders", c.maxSenders, senders, max(c.missingStandbys(), c.idleStandbys)+backupSenders)
}

// warnings returns the risks for a server of that version. names is as for addCapacity.
func (c *capacity) warnings(version int, names []string) (all []string) {
	var n needs
	n.addCapacity(c, names, true)
	all = appendNew(all, n.String())
	if c.isSynchronous(c.ownName) {
		all = append(all, fmt.Sprintf("synchronous_standby_names is %q, which matches this source, so its confirmations can count as those of a standby; "+
			"list the real standbys by name in that setting", c.synchronous))
	}
	hasStandby := c.idleStandbys > 0 || slices.ContainsFunc(c.senders, func(s sender) bool { return s.physical })
	if version >= failoverVersion && hasStandby && c.awaited == "" {
		all = append(all, "synchronized_standby_slots is empty, so the job may read commits that a failover loses, and then needs a new load; "+
			"list the physical slots of the standbys that can be promoted in that setting")
	}
	return all
}
