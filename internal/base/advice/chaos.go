package advice

import "strconv"

// RepeatChaos repeats a failover test with the same faults. typed are the arguments of the weir
// command, without a seed.
func RepeatChaos(typed []string, seed uint64) Hint {
	return Hint{Purpose: "repeat it", Command: "--seed " + strconv.FormatUint(seed, 10)}.AddedTo(typed)
}

// ChaosWithRealSystems runs a failover test once, with the program's own sources and sinks.
func ChaosWithRealSystems(typed []string) Hint {
	return Hint{
		Loss:    "this alternative consumes the real input and writes to the real sinks",
		Purpose: "on test systems, with a COMMAND that checks the output",
		Command: "--real 1m --check COMMAND",
	}.AddedTo(typed)
}
