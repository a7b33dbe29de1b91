package hdfs

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"os/user"
	"strings"

	krb "github.com/jcmturner/gokrb5/v8/client"
	krbconf "github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/credentials"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/spnego"
)

// plainUser returns the user for a file system without authentication.
func plainUser() (string, error) {
	if name := os.Getenv("HADOOP_USER_NAME"); name != "" {
		return name, nil
	}
	who, err := user.Current()
	if err != nil {
		return "", fmt.Errorf("the user for HDFS is not known, set HADOOP_USER_NAME: %w", err)
	}
	return who.Username, nil
}

// login logs in to Kerberos. It does so for each use, because a ticket lasts only for hours, and
// kinit may have replaced it.
type login struct{ keytab, principal string }

func (c *Client) login() *login {
	l := &login{c.o.Keytab, c.o.Principal}
	if l.keytab == "" && l.principal != "" {
		l.keytab = strings.TrimPrefix(os.Getenv("KRB5_CLIENT_KTNAME"), "FILE:")
	}
	return l
}

// ticket returns a client that has logged in with the keytab, or with the user's ticket cache. The
// caller must destroy it.
func (l *login) ticket() (*krb.Client, error) {
	conf, err := krbconf.Load(cmp.Or(os.Getenv("KRB5_CONFIG"), "/etc/krb5.conf"))
	if err != nil {
		return nil, given{fmt.Errorf("HDFS requires Kerberos: %w", err)}
	}
	if l.keytab == "" {
		file := strings.TrimPrefix(cmp.Or(os.Getenv("KRB5CCNAME"), fmt.Sprintf("/tmp/krb5cc_%d", os.Getuid())), "FILE:")
		cache, err := credentials.LoadCCache(file)
		if err != nil {
			return nil, given{fmt.Errorf("HDFS requires Kerberos: set security.kerberos.login.keytab and security.kerberos.login.principal, or get a ticket with kinit: %w", err)}
		}
		return krb.NewFromCCache(cache, conf, krb.DisablePAFXFAST(true))
	}
	keys, err := keytab.Load(l.keytab)
	if err != nil {
		return nil, given{fmt.Errorf("read the keytab for HDFS: %w", err)}
	}
	name, realm, _ := strings.Cut(l.principal, "@")
	k := krb.NewWithKeytab(name, cmp.Or(realm, conf.LibDefaults.DefaultRealm), keys, conf, krb.DisablePAFXFAST(true))
	if err := k.Login(); err != nil {
		return nil, fmt.Errorf("log in to Kerberos as %s: %w", l.principal, err)
	}
	return k, nil
}

// header returns the HTTP headers that authenticate the user to a server.
func (l *login) header(to string) (http.Header, error) {
	k, err := l.ticket()
	if err != nil {
		return nil, err
	}
	defer k.Destroy()
	req, err := http.NewRequest(http.MethodGet, to, nil)
	if err != nil {
		return nil, err
	}
	server := "HTTP/" + strings.ToLower(req.URL.Hostname())
	if err := spnego.SetSPNEGOHeader(k, req, server); err != nil {
		return nil, fmt.Errorf("get a Kerberos ticket for %s: %w", server, err)
	}
	return req.Header, nil
}
