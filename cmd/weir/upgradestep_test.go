package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
)

// upgradeModel is a cluster in which a job is upgraded. It does each thing once, whoever asks for it and how often.
type upgradeModel struct {
	program string      // how the new one ends
	shown   upgradeSeen // what every client sees
	done    []string    // that has changed the cluster
}

func newUpgradeModel(program string) *upgradeModel {
	program, blueGreen := strings.CutPrefix(program, beside)
	return &upgradeModel{program: program, shown: upgradeSeen{blueGreen: blueGreen, old: &api.Job{State: api.StateRunning}}}
}

// see returns what a client sees that knows own.
func (m *upgradeModel) see(own upgradeSeen) upgradeSeen {
	s := m.shown
	s.checked, s.refused, s.late, s.caughtUp = own.checked, own.refused, own.late, own.caughtUp
	return s
}

// do carries out a step of a client, and returns what the client knows then.
func (m *upgradeModel) do(step upgradeStep, own upgradeSeen) upgradeSeen {
	s, running := &m.shown, func() *api.Job { return &api.Job{State: api.StateRunning} }
	switch {
	case step == upgradeCheck:
		own.checked = true
	case step == upgradeFollow && s.next == nil:
		s.next = &api.Job{State: api.StateRunning, Follows: &api.Follows{}, LastCheckpoint: &api.Checkpoint{}}
		m.done = append(m.done, "new program started")
	case step == upgradeCatchUp && m.program == "fails at once":
		s.next.LastFailure = &api.Failure{Task: "count[0]"}
	case step == upgradeCatchUp && m.program == "is too slow":
		own.late = true
	case step == upgradeCatchUp:
		own.caughtUp = true
	case step == upgradeStop && !s.stopped && !s.stopping:
		s.old, s.stopping = &api.Job{State: api.StateFinished}, true
		m.done = append(m.done, "old job finished")
	case step == upgradeStop && !s.stopped:
		s.stopping, s.stopped = false, true
		m.done = append(m.done, "old program stopped")
	case step == upgradeStart && m.program == "is refused":
		own.refused = true
	case step == upgradeStart && s.next == nil:
		s.next = running()
		m.done = append(m.done, "new program started")
	case step == upgradeWatch && m.program == "works":
		m.publish()
	case step == upgradeWatch && m.program == "fails":
		s.next.LastFailure = &api.Failure{Task: "count[0]"}
	case step == upgradeWatch:
		own.late = true
	case step == upgradeCancel && !api.Terminal(s.next.State):
		s.next.State = api.StateCanceled
		m.done = append(m.done, "new program cancelled")
		if m.program == "has a checkpoint while it is cancelled" {
			m.publish()
		}
	case (step == upgradeGoBack || step == upgradeResume) && s.again == nil:
		s.again = running()
		m.done = append(m.done, map[upgradeStep]string{upgradeGoBack: "old", upgradeResume: "new"}[step]+" program started again")
	}
	return own
}

// publish completes the first checkpoint of the next job, or that of the switch.
func (m *upgradeModel) publish() {
	m.shown.next.LastCheckpoint = &api.Checkpoint{}
	if f := m.shown.next.Follows; f != nil {
		f.Switched = true
	}
}

const beside = "runs beside the old one and "

var upgradePrograms = []string{
	"works", "fails", "has no checkpoint in time", "has a checkpoint while it is cancelled", "is refused",
	beside + "works", beside + "fails at once", beside + "is too slow", beside + "fails", beside + "has no checkpoint in time", beside + "has a checkpoint while it is cancelled",
}

// TestUpgradeSteps is a transcript of what a client does.
func TestUpgradeSteps(t *testing.T) {
	var all strings.Builder
	for _, program := range upgradePrograms {
		m, own := newUpgradeModel(program), upgradeSeen{}
		fmt.Fprintf(&all, "the new program %s:\n", program)
		for {
			step, before := m.see(own).step(), len(m.done)
			own = m.do(step, own)
			fmt.Fprintln(&all, strings.TrimRight(fmt.Sprintf("  %-8s %s", step, strings.Join(m.done[before:], ", ")), " "))
			if step.last() {
				break
			}
		}
	}
	golden(t, "upgrade.txt", all.String())
}

// TestUpgradeInterrupted: a client ends after each step in turn, and another goes on, or both go on together. The cluster is the same in
// the end as with one client.
func TestUpgradeInterrupted(t *testing.T) {
	for _, program := range upgradePrograms {
		alone := newUpgradeModel(program)
		for own := (upgradeSeen{}); !alone.see(own).step().last(); {
			own = alone.do(alone.see(own).step(), own)
		}
		for steps := range 10 {
			for _, both := range []bool{false, true} {
				m := newUpgradeModel(program)
				var first, second upgradeSeen
				for range steps {
					first = m.do(m.see(first).step(), first)
				}
				for !m.see(second).step().last() {
					seen := m.see(first) // the first decides before the second acts, and acts after it
					second = m.do(m.see(second).step(), second)
					if both {
						first = m.do(seen.step(), first)
					}
				}
				if !slices.Equal(m.done, alone.done) {
					t.Errorf("the new program %s, interrupted after %d steps, both %v: %q, want %q", program, steps, both, m.done, alone.done)
				}
			}
		}
	}
}

// TestCaughtUp: the round after which the old job is stopped, if the start takes a second and all rounds take the same time.
func TestCaughtUp(t *testing.T) {
	const never = 1000
	for took, want := range map[time.Duration]int{50 * time.Millisecond: 2, 100 * time.Millisecond: 24, 5 * time.Second: 19, time.Minute: never} {
		round, r := 1, upgradeRounds{}
		for round < never && !r.caughtUp(time.Second+time.Duration(round)*took, took) {
			round++
		}
		if round != want {
			t.Errorf("rounds of %v: stopped after %d, want %d", took, round, want)
		}
	}
}
