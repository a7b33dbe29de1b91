package pushed

import (
	"fmt"

	"github.com/weirstream/weir/operator"
)

// Gaps warns of the records that are lost between two connections to a server that can't send them again.
// Only the goroutine of the split uses it.
type Gaps struct {
	followsAnother bool // the next connection is not the job's first one
	warned         bool
}

// NewGaps returns the Gaps of a split. restored is set if the split is from the reader's snapshot.
func NewGaps(c *operator.SourceContext, restored bool) Gaps {
	restartedWithoutState := !c.Restored && c.Incarnation > 1
	return Gaps{followsAnother: restored || restartedWithoutState}
}

// Connected notes a new connection. It warns once in each attempt, because some servers end each
// connection after a while.
func (g *Gaps) Connected(c *operator.SourceContext, server string) {
	if g.followsAnother && !g.warned {
		g.warned = true
		c.Warn(c.UID, fmt.Sprintf("the source has connected to %s again, which can't repeat records: those that it has sent without a "+
			"connection are lost, and after a failure also those since the last checkpoint; to lose none, read them through Kafka or RabbitMQ", server))
	}
	g.followsAnother = true
}
