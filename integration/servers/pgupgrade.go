package servers

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirstream/weir/connectors/postgres"
)

// UpgradeTo shuts a PostgreSQL server down, and moves its data to an unused server of a later major
// version with pg_upgrade. That server then runs, with its own settings and address.
func (s *SQL) UpgradeTo(newer *SQL) {
	s.t.Helper()
	other := postgres.Database(strings.Replace(newer.Address(SQLLogin), "/weir?", "/postgres?", 1))
	if err := Exec(other, "DROP DATABASE weir WITH (FORCE)"); err != nil {
		s.t.Fatal(err)
	}
	s.ShutDown()
	newer.ShutDown()
	do := func(program string, args ...string) {
		command := slices.Concat(newer.asUser, []string{"env", "PGPASSWORD=secret", filepath.Join(newer.bin, program)}, args)
		if err := run(newer.dir, command[0], command[1:]...); err != nil {
			s.t.Fatal(err)
		}
	}
	do("pg_checksums", "--disable", "--no-sync", "data") // they are the default from version 18 on, and both must agree
	do("pg_upgrade", "--username=weir", "--no-sync", "--old-bindir="+s.bin, "--old-datadir="+filepath.Join(s.dir, "data"), "--new-datadir=data")
	newer.Start()
}
