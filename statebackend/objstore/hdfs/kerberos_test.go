//go:build servers

package hdfs

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/statebackend/objstore"
)

// TestKerberos: a client with a key has access, also after its token has expired.
func TestKerberos(t *testing.T) {
	kdc := servers.StartKDC(t, "hdfs/localhost", "HTTP/localhost", "somebody")
	t.Setenv("KRB5_CONFIG", kdc.Conf)
	server := servers.StartHDFSWith(t, servers.HDFSOptions{KDC: kdc, Settings: []string{
		"dfs.namenode.delegation.token.renew-interval", "8000", "dfs.encrypt.data.transfer", "true",
		"dfs.encrypt.data.transfer.cipher.suites", "AES/CTR/NoPadding", // the library does not support the older encryption
	}})
	for _, name := range []string{"webhdfs", "rpc"} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("HADOOP_CONF_DIR", server.ConfWith("dfs.webhdfs.enabled", fmt.Sprint(name == "webhdfs")))
			at := "hdfs://" + server.Address + "/" + name
			c := New(Options{Keytab: kdc.Keytab, Principal: "hdfs/localhost@" + kdc.Realm})
			if name == "webhdfs" {
				c.retryTimeout = 5 * time.Minute // the DataNode may take long to start on a busy machine
			}
			s := open(t, c, at)
			if err := objstore.Probe(t.Context(), s); err != nil {
				t.Fatal(err)
			}
			if name == "webhdfs" {
				w := way[*web](t, s)
				first, begun := w.token, time.Now()
				for i := 0; w.token == first; i++ {
					if err := put(t, s, fmt.Sprint("x", i)); err != nil {
						t.Fatal(err)
					}
					if time.Since(begun) > time.Minute {
						t.Fatal("the delegation token was not replaced within a minute")
					}
				}
				w.token = first // it has expired, and the next operation is one that is not retried
				if err := s.drop(t.Context(), newDraft(s.path("z"), "")); err != nil {
					t.Error(err)
				}
			} else {
				way[*rpc](t, s)
			}
			other := New(Options{Keytab: kdc.Keytab, Principal: "somebody"})
			if err := put(t, open(t, other, at), "y"); err == nil || !strings.Contains(err.Error(), "user somebody has no permission") {
				t.Errorf("somebody: %v", err)
			}
			nobody := New(Options{Keytab: kdc.Keytab, Principal: "nobody"})
			nobody.retryTimeout = time.Second
			if err := put(t, open(t, nobody, at), "y"); err == nil || !strings.Contains(err.Error(), "log in to Kerberos as nobody") {
				t.Errorf("nobody: %v", err)
			}
		})
	}
}
