package advice

import (
	"strings"

	"github.com/weirstream/weir/internal/base/exit"
)

// PublishFlinkFiles gives the in-progress files of a stopped FileSink the names under which Flink
// would have published them. Each pair has the hidden path and the final one, both absolute.
func PublishFlinkFiles(files ...[2]string) Hint {
	var moves []string
	for _, f := range files {
		moves = append(moves, "mv -n "+exit.Quote(pathOperand(f[0]), pathOperand(f[1])))
	}
	return Hint{
		Purpose: "publish the hidden files and import again, after which Flink can no longer restore this savepoint",
		Command: strings.Join(moves, " && "),
	}
}

// AssumeFlinkStopped imports a savepoint of Flink that has pending transactions or files, and does
// not show that they were committed.
func AssumeFlinkStopped() Hint {
	return Hint{
		Loss:    "this loses the pending results if Flink has not committed them, and repeats those that it has written since",
		Purpose: "if it has committed them and has not run since",
		Command: "--assume-stopped",
	}
}

// RunFinishedAgain imports a savepoint of Flink without the mark that an operator had finished.
func RunFinishedAgain() Hint {
	return Hint{
		Loss:    "this runs what had finished again, so its records are repeated",
		Purpose: "give it a uid in the program that gets no state from Flink",
		Command: "-n",
	}
}

// KeepOneBroadcastCopy imports a broadcast state of Flink whose copies differ.
func KeepOneBroadcastCopy() Hint {
	return Hint{
		Loss:    "this loses what only the other copies of the broadcast state have",
		Purpose: "keep the first copy that has entries",
		Command: "-n",
	}
}
