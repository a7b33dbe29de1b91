package advice

import (
	"strings"

	"github.com/weirstream/weir/internal/base/exit"
)

// These hints set up a cluster, its certificates and its tokens.

// StartJobManager starts a JobManager at an address of this host where none responds.
func StartJobManager(address string) Hint {
	return Hint{Purpose: "start one", Command: weir("jobmanager", "--rest", address)}
}

// MakeCertificates makes the certificates of a cluster where its daemons look for them by default.
func MakeCertificates(cluster string) Hint {
	return Hint{Purpose: "make certificates", Command: weir("cert", "--cluster-id", cluster)}
}

// AllowInsecure lets a daemon use an address of the network without certificates.
func AllowInsecure(flag string) Hint {
	return Hint{Purpose: "or, if the network is trusted", Command: "--" + flag}
}

// DropOldAuthority ends the replacement of the CA in dir.
func DropOldAuthority(dir string) Hint {
	return Hint{Purpose: "copy the folders to all hosts, and then", Command: weir("cert", pathOperand(dir), "--drop-old-authority")}
}

// MakeToken makes a token. The folder is left to the user, because the reader has not authenticated.
func MakeToken(right, name string) Hint {
	return Hint{
		Purpose: "make a token where the JobManager runs, with its folder of certificates as DIR",
		Command: weir("token", "--tls", "DIR", "--", right, name),
	}
}

// RenewToken replaces an expired token with one that expires, too.
func RenewToken(right, name string) Hint {
	return Hint{Purpose: MakeToken(right, name).Purpose, Command: weir("token", "--tls", "DIR", "--days", "N", "--", right, name)}
}

// UseToken makes the commands of a shell send the token in a file.
func UseToken(path string) Hint {
	return Hint{Purpose: "to use it", Command: "export WEIR_TOKEN_FILE=" + exit.Quote(path)}
}

// AcceptOlderMetadata lets JobManagers lead from an HA store that has gone back. guard is the file of
// the restore guard, and aside its name once it is set aside.
func AcceptOlderMetadata(guard, aside string) Hint {
	return Hint{
		Loss:    "this loses all later changes: newer jobs are forgotten, and older ones run again and repeat their results",
		Purpose: "to accept that", Command: "mv " + exit.Quote(pathOperand(guard), pathOperand(aside)),
	}
}

// BeginNewCluster lets a JobManager lead from an empty storage folder. guard is its own copy of the
// restore guard.
func BeginNewCluster(guard string) Hint {
	return Hint{
		Loss:    "this loses all jobs of the cluster",
		Purpose: "to begin a new one", Command: "rm " + exit.Quote(pathOperand(guard)),
	}
}

// AwaitDrain waits for a drain that a command has stopped waiting for.
func AwaitDrain(taskManager string) Hint {
	return Hint{Purpose: "follow it", Command: weirOn("cluster drain", taskManager)}
}

// UndoDrain gives a TaskManager subtasks again.
func UndoDrain(taskManager string) Hint {
	return Hint{Purpose: "undo it", Command: weirOn("cluster drain", taskManager, "--undo")}
}

// AwaitEnd follows a job that was started with -d.
func AwaitEnd(job string) Hint { return Hint{Purpose: "follow it", Command: weirOn("wait", job)} }

// ListSettings shows all settings.
func ListSettings() Hint { return Hint{Command: weir("config", "list")} }

// PassToProgram repeats a command line with "--" between the words of weir and those of the program.
func PassToProgram(ours, theirs []string) Hint {
	return Hint{Purpose: "of the program", Command: weir(ours...) + " -- " + exit.Quote(theirs...)}
}

// AwaitOperation watches an operation that the weir command with these arguments has started.
func AwaitOperation(args []string, trigger string) Hint {
	return Hint{Purpose: "follow it", Command: exit.Quote("--trigger-id", trigger)}.AddedTo(args)
}

// Withdraw gives up an operation that has not completed. command is "stop" for a stop, and otherwise
// "savepoint".
func Withdraw(command, job, trigger string) Hint {
	return Hint{Purpose: "withdraw it", Command: weirOn(command, job, "--withdraw", "--trigger-id", trigger)}
}

// OtherPort lets a daemon listen on another address.
func OtherPort(flag, address string) Hint {
	return Hint{Purpose: "take another", Command: exit.Quote(flag, address)}
}

// PlanAlone runs a program so that it only writes its plan.
func PlanAlone(program ...string) Hint {
	// A shell looks for a bare name in PATH, and a command that begins with a dash is one of flags.
	if len(program) == 1 && (!strings.Contains(program[0], "/") || looksLikeFlag(program[0])) {
		program = []string{"./" + program[0]}
	}
	return Hint{Purpose: "correct the program, and test it alone", Command: exit.Quote(program...) + " --plan"}
}
