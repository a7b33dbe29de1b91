package main

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/identity"
)

// tokenFile is the name of the file in ~/.weir that holds the user's API token.
const tokenFile = "token"

func (c *cli) certCommand() *cobra.Command {
	m := identity.Request{}
	cmd := &cobra.Command{
		Use: "cert [DIR]", Short: "Create or renew the certificates of a cluster", Args: atMostOne,
		Long: `Create the certificates with which JobManagers and TaskManagers authenticate each other, and an API
token for you. Certificates with less than a third of their lifetime left are renewed. Running processes
pick up new files without a restart.

The command creates the folders jobmanager and taskmanager in DIR (default ~/.weir/tls). Copy each to
the hosts that run that daemon, as ~/.weir/tls/jobmanager or ~/.weir/tls/taskmanager, or pass its path
with --tls. Keep ca.key safe: it is the key of the CA, and can issue further certificates.

--new-authority replaces the CA. Copy the folders to the hosts again, and then use --drop-old-authority.
Until then, certificates and tokens of both CAs are accepted. The second step replaces your own token
with one that the hosts know since the first.

Give each cluster its own DIR and --cluster-id: clusters that share both accept each other's processes.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			own := c.weirFolder("tls")
			if m.Dir = own; len(args) > 0 {
				m.Dir = args[0]
			}
			if m.Dir == "" {
				return usage("there is no home folder for the certificates, so name a folder", cmd.UseLine())
			}
			m.Now = time.Now()
			written, err := identity.Make(m)
			for _, path := range written {
				fmt.Fprintln(c.stdout, path)
			}
			if err != nil {
				return failure(exitFailed, "TLS", "the certificates were not created: "+err.Error())
			}
			if len(written) == 0 {
				c.say("all certificates exist, and have more than a third of their lifetime left")
			}
			return c.ensureUserToken(m.Dir, m.Dir == own)
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&m.Cluster, "cluster-id", "", "name of the cluster (default: unchanged; initially weir)")
	fl.StringArrayVar(&m.Names, "name", nil, "host name or address of the JobManagers for browsers; may be repeated")
	fl.BoolVar(&m.NewCA, "new-authority", false, "replace the CA; the old one is still accepted")
	fl.BoolVar(&m.DropOld, "drop-old-authority", false, "accept only certificates of the current CA")
	return cmd
}

// keepToken copies a token that is about to be replaced to a new file beside path. It may be the
// user's only copy of a token for another cluster.
func (c *cli) keepToken(path, token string) error {
	if token == "" {
		return nil
	}
	f, err := os.CreateTemp(filepath.Dir(path), tokenFile+".old-")
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(f, token)
	if err = errors.Join(err, f.Close()); err == nil {
		c.say(fmt.Sprintf("%s had a token that is not of these certificates; %v", path, advice.UseToken(f.Name())))
	}
	return err
}

// nextSuffix marks the file and the name of the user's token for a CA that is being introduced.
const nextSuffix = ".next"

// ensureUserToken gives the current user an API token for the certificates in dir, unless the token
// file holds one. That file is in ~/.weir if home is true, and otherwise in dir.
//
// While a CA is replaced, JobManagers on other hosts know only the tokens of the last copy of their
// folder. So the user keeps the old token, and the new one waits in a second file until the old CA
// is dropped. By then the JobManagers have received it.
func (c *cli) ensureUserToken(dir string, home bool) error {
	path := filepath.Join(dir, tokenFile)
	if home {
		path = c.weirFolder(tokenFile)
	}
	id, err := identity.Open(filepath.Join(dir, string(identity.JobManager)), identity.JobManager)
	if err != nil {
		return failure(exitFailed, "TLS", err.Error())
	}
	defer lockFolder(id.Dir)()
	name := "admin"
	if u, err := user.Current(); err == nil && !strings.ContainsAny(u.Username, " \t") && u.Username != "" {
		name = u.Username
	}
	// A token that can't be read has no pin, and is replaced.
	current, _ := identity.ReadToken(path)
	next, _ := identity.ReadToken(path + nextSuffix)
	hasNext := identity.PinIn(next) == id.Pin()
	var change identity.TokenChange
	switch pin := identity.PinIn(current); {
	case pin == id.Pin(), id.HasPin(pin) && hasNext:
		// The token is not replaced, because the JobManagers may have a file that lists it.
		all, _ := (&identity.Tokens{Path: filepath.Join(id.Dir, identity.TokensFile)}).All()
		if _, listed := identity.Find(all, current); !listed {
			c.say(fmt.Sprintf("warning: your token is not in %s; for a new one, delete %s and run this again",
				filepath.Join(id.Dir, identity.TokensFile), path))
		}
		return nil
	case hasNext:
		if change, err = id.PutToken(identity.Submit, name, next); err == nil {
			err = os.Rename(path+nextSuffix, path)
		}
	default:
		if id.HasPin(pin) {
			name, path = name+nextSuffix, path+nextSuffix
		} else if err = c.keepToken(path, current); err != nil {
			break
		}
		var text string
		if text, change, err = id.AddToken(identity.Submit, name, 0, true); err == nil {
			err = os.WriteFile(path, []byte(text+"\n"), 0o600)
		}
	}
	if err != nil {
		return failure(exitFailed, "TOKEN_FILE", "your token was not created: "+err.Error())
	}
	fmt.Fprintln(c.stdout, path)
	c.sayTokenChange(name, change)
	if strings.HasSuffix(path, nextSuffix) {
		c.say("all tokens work until --drop-old-authority, which replaces yours; make new ones for others before that")
	} else if !home {
		c.say("the last file has your token; " + advice.UseToken(path).String())
	}
	return nil
}
