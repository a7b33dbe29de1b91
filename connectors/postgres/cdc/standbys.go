package cdc

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// The server sends a failover slot only the log that the physical slots in awaitedSetting have. While one
// of them does not advance, the stream looks like that of a quiet server. This file finds that slot.

const awaitedSetting = "synchronized_standby_slots"

// awaitedQuery returns the slots that the slot $1 waits for, in the order of the setting. It parses
// that as the server does: a name in double quotes keeps its case.
const awaitedQuery = `SELECT name, slot_type, to_jsonb(s) ->> 'invalidation_reason', active,
		COALESCE(restart_lsn, '0/0'), COALESCE(restart_lsn, '0/0') < pg_current_wal_flush_lsn()
	FROM regexp_matches(current_setting('` + awaitedSetting + `'), '"((?:[^"]|"")*)"|([^,\s]+)', 'g') WITH ORDINALITY m (part, place),
		COALESCE(replace(part[1], '""', '"'), lower(part[2] COLLATE "C")) name LEFT JOIN pg_replication_slots s ON slot_name::text = name
	WHERE (SELECT failover FROM pg_replication_slots WHERE slot_name = $1) ORDER BY place`

// awaitedSlot is what the server says about a name in awaitedSetting.
type awaitedSlot struct {
	name           string
	kind           string // slot_type; "" if there is no such slot
	invalid        bool
	active, behind bool // behind: it lacks some of the flushed log
	position       string
}

func (s *session) readAwaited(ctx context.Context) (slots []awaitedSlot, err error) {
	rows, err := s.query(ctx, awaitedQuery, s.slot)
	for _, row := range rows {
		slots = append(slots, awaitedSlot{
			name: row[0], kind: row[1], invalid: row[2] != "", active: row[3] == yes, position: row[4], behind: row[5] == yes,
		})
	}
	return slots, err
}

// fault says why a holds back the log, or returns "". before has the slots of the previous check.
func (a awaitedSlot) fault(before []awaitedSlot) string {
	switch {
	case a.kind == "":
		return "does not exist"
	case a.kind != "physical":
		return "is not a physical one"
	case a.invalid:
		return "is invalidated"
	case !a.behind:
		return ""
	case !a.active:
		return "has no standby connected"
	case slices.Contains(before, a):
		return "does not advance"
	}
	return ""
}

// heldBack returns an error that names the slots which hold back the log, or nil if there are none.
func heldBack(slots, before []awaitedSlot) error {
	var faults, working []string
	for _, a := range slots {
		if fault := a.fault(before); fault != "" {
			faults = appendNew(faults, "slot "+a.name+" "+fault)
		} else {
			working = append(working, a.name) // the name of a slot needs no quotes
		}
	}
	if faults == nil {
		return nil
	}
	return fmt.Errorf("the server holds back its log until the slots in %[1]s have it, and %[2]s; "+
		"let the standby stream from a valid physical slot of that name; %[3]s; "+
		"to continue without that standby, so that a failover to it can need a new load, run one by one: "+
		"ALTER SYSTEM SET %[1]s = '%[4]s'; SELECT pg_reload_conf()",
		awaitedSetting, strings.Join(faults, ", and "), seeRDS, strings.Join(working, ", "))
}

// endedWait reports whether err is that with which a server that shuts down ends a sender's wait for
// such a slot. Its codes have other uses too, and each translation has the name of the setting.
func endedWait(err error) bool {
	return state(err) != "" && strings.Contains(err.Error(), awaitedSetting)
}
