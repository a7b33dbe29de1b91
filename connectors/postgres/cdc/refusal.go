package cdc

import (
	"errors"
	"fmt"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/operator"
)

// subject names the source in messages.
func (a *arguments) subject() string {
	if a.single {
		return "table " + a.tables[0].name
	}
	return "slot " + a.slot
}

// failure names the source in an error that leaves it.
func (a *arguments) failure(err error) error {
	return fmt.Errorf("read the changes of %s: %w", a.subject(), err)
}

// about names a table in an error, unless failure will.
func (a *arguments) about(table string, err error) error {
	if a.single {
		return err
	}
	return fmt.Errorf("table %s: %w", table, err)
}

// refuse returns an error that a restart can't mend.
func refuse(format string, args ...any) error { return operator.Fatal(fmt.Errorf(format, args...)) }

// reload is refuse for a state from which none of the tables can continue.
func (e env) reload(format string, args ...any) error {
	if e.drill {
		return e.refuseDrill(fmt.Errorf(format, args...))
	}
	return refuse("%w; %w; first drop the slot, unless another job uses it: %s",
		fmt.Errorf(format, args...), advice.ErrReload, e.dropStatement())
}

// reloadTable is refuse for a state from which one table can't continue.
func (e env) reloadTable(table, format string, args ...any) error {
	return e.reloadTables([]string{table}, e.about(table, fmt.Errorf(format, args...)))
}

// reloadTables is reloadTable for a cause that names its tables.
func (e env) reloadTables(tables []string, cause error) error {
	if e.single || e.drill {
		return e.reload("%w", cause)
	}
	return refuse("%w; %w", cause, advice.StaleTables(tables))
}

// dropStatement drops the slot. The publication stays, because copies of the slot share it, and a new load can use it.
func (e env) dropStatement() string {
	return fmt.Sprintf("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '%s';", e.slot)
}

// taken refuses a slot that the job has not created.
func (e env) taken() error {
	if e.drill {
		return e.refuseDrill(errors.New("the slot exists, and the job's state does not know it"))
	}
	return refuse("replication slot %s exists, and the job's state does not know it, so it belongs to another job or source, whose changes this one would take, "+
		"or to an earlier load; start from that job's checkpoint, give the source another name for its slot, or drop the slot if nothing needs it any more; "+
		"a job without state also needs empty sinks: %s", e.slot, e.dropStatement())
}
