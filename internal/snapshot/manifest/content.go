package manifest

import (
	"regexp"
	"slices"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// Of returns the manifest of a job that has not ended, without the fields of its lineage.
//
// More people can read a checkpoint folder and its replicas than the HA store. Values of Env.Secret and
// credentials of stores are in neither argument. Values of Env.Param are left out, because passwords
// are often passed in variables, and so is what looks like a password in the arguments.
func Of(rec *metapb.JobRecord, plan *metapb.Plan) *metapb.Manifest {
	m := &metapb.Manifest{Sinks: Sinks(plan), Args: HidePasswords(plan.Args), Job: &metapb.JobRecord{
		JobId: rec.JobId, RunId: rec.RunId, Name: rec.Name, BinarySha256: rec.BinarySha256, SubmittedAtMs: rec.SubmittedAtMs,
		Parallelism: rec.Parallelism, JobParallelism: rec.JobParallelism,
		RestoreFrom: objstore.Redact(rec.RestoreFrom), RestoreId: rec.RestoreId, RestorePoint: rec.RestorePoint,
		AllowNonRestored: rec.AllowNonRestored, UidMap: rec.UidMap,
		Config: rec.Config, // locations in settings can't have passwords or queries
	}}
	m.ArgsWithheld = !slices.Equal(m.Args, plan.Args)
	for _, p := range plan.Params {
		switch {
		case !job.IsVariable(p.Key):
		case p.Value == "":
			m.EmptyParams = append(m.EmptyParams, p.Key)
		default:
			m.Params = append(m.Params, p.Key)
		}
	}
	return m
}

// Sinks returns the uids of the sinks that a program declares.
func Sinks(plan *metapb.Plan) (uids []string) {
	for _, op := range plan.Operators {
		if op.Kind == metapb.OperatorKind_OPERATOR_KIND_SINK && !op.Hidden {
			uids = append(uids, op.Uid)
		}
	}
	return uids
}

// Setting returns the value of one of the job's settings, or "".
func Setting(m *metapb.Manifest, key string) string {
	for _, s := range m.GetJob().GetConfig() {
		if s.Key == key {
			return s.Value
		}
	}
	return ""
}

// secretName matches the end of the name of a flag or parameter that has a secret as its value.
const secretName = `(?i)(?:password|passwd|passphrase|pwd|\bpass|_pass|secret|token|credentials?|signature|\bsig|` +
	`(?:api|access|account|private|secret)[-_.]?key)`

var (
	secretFlag = regexp.MustCompile(`^-[^=]*` + secretName + `$`)
	// secretValue matches name=value, with the rest of the argument: a password may contain any separator.
	secretValue = regexp.MustCompile(`(?s)(` + secretName + `"?\s*[=:]).+`)
	// userInfo matches the password in scheme://user:password@host, and in user:password@tcp(host).
	userInfo = regexp.MustCompile(`(?s)(://[^/:@]*:).+@|^([^:]*:).+(@(?:tcp\w?\(|unix\(|/))`)
)

// HidePasswords returns args with *** in place of what looks like a password.
func HidePasswords(args []string) []string {
	hidden := slices.Clone(args)
	for i, arg := range args {
		if i > 0 && secretFlag.MatchString(args[i-1]) && arg != "" {
			hidden[i] = advice.Mask
			continue
		}
		if at := userInfo.FindStringSubmatchIndex(arg); at != nil && at[2] >= 0 {
			arg = arg[:at[3]] + advice.Mask + "@" + arg[at[1]:]
		} else if at != nil {
			arg = arg[:at[5]] + advice.Mask + arg[at[6]:]
		}
		hidden[i] = secretValue.ReplaceAllString(arg, "${1}"+advice.Mask)
	}
	return hidden
}

// maskedValue matches the masks that HidePasswords leaves within an argument.
var maskedValue = regexp.MustCompile(secretName + `"?\s*[=:]\*{3}$|://[^/:@]*:\*{3}@|^[^:]*:\*{3}@(?:tcp\w?\(|unix\(|/)`)

// Masked returns the arguments that have *** where HidePasswords puts it, with their flags and without
// their other passwords. Stars elsewhere, as in a glob, are not masks.
func Masked(args []string) (places []string) {
	hidden := HidePasswords(args)
	for i, arg := range args {
		switch {
		case i > 0 && secretFlag.MatchString(args[i-1]) && arg == advice.Mask:
			places = append(places, hidden[i-1]+" "+arg)
		case maskedValue.MatchString(arg):
			places = append(places, hidden[i])
		}
	}
	return places
}
