//go:build servers

package cdc

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/weirstream/weir/integration/servers"
)

// testWithoutSuperuser runs the manual's statements for Amazon RDS as a role with the attributes that the
// master user has there. Only RDS lets the members of rds_replication replicate, so the test's superuser
// gives them that attribute.
func (s *server) testWithoutSuperuser(t *testing.T) {
	tb := s.table(t, "CREATE ROLE @_master LOGIN CREATEDB CREATEROLE PASSWORD 'secret'", "CREATE ROLE rds_replication",
		"GRANT rds_replication TO @_master WITH ADMIN OPTION", "GRANT CREATE ON DATABASE weir TO @_master", "GRANT CREATE ON SCHEMA public TO PUBLIC")
	master := s.Database(tb.name + "_master:secret")
	if err := servers.Exec(master, tb.sql("CREATE ROLE @ LOGIN PASSWORD 'secret'; CREATE ROLE @_app; GRANT @_app TO @_master; SET ROLE @_app"),
		tb.sql(plain), tb.sql(threeRows), tb.sql("ALTER TABLE @ ENABLE ROW LEVEL SECURITY")); err != nil {
		t.Fatal(err)
	}
	tb.login = tb.name + ":secret"
	cause := tb.run().WaitFailed()
	if !strings.Contains(cause, "docs/postgres-changes.md#amazon-rds") {
		t.Errorf("the error does not point to the manual: %s", cause)
	}

	page, err := os.ReadFile("../../docs/postgres-changes.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Amazon RDS\n")
	section, _, _ = strings.Cut(section, "\n## ")
	names := strings.NewReplacer("weir", tb.name, "app", tb.name+"_app")
	instead := map[string]string{}
	for _, m := range regexp.MustCompile("(?m)^\\| `(ALTER ROLE .*?)` \\|.*?`(GRANT .*?)`").FindAllStringSubmatch(section, -1) {
		instead[names.Replace(m[1])] = names.Replace(m[2])
	}
	for _, printed := range statementsOf(cause) {
		err := servers.Exec(master, printed)
		if other := instead[printed]; other != "" && err != nil {
			delete(instead, printed)
			err = servers.Exec(master, other)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if len(instead) > 0 {
		t.Errorf("the manual replaces statements that were not printed, or that work: %q", instead)
	}
	if s.value(t, tb.sql("pg_has_role('@', 'rds_replication', 'MEMBER')")) == "true" {
		tb.do("ALTER ROLE @ REPLICATION")
	}
	tb.run().stop(loadedThree...)
}
