package advice

// ContinueInCorrected starts a job that has failed at a broken file.
func ContinueInCorrected(job string) Hint {
	return Hint{Purpose: "put a corrected file in its place, with the same beginning, and then", Command: weirOn("start", job)}
}

// SkipRest drops what a job has not read of a broken file.
func SkipRest(job, record string) Hint {
	return Hint{
		Loss:    "this drops all records of the file that are not read yet, and stores none of them",
		Purpose: "to skip them (a watched folder reads a later replacement in full)", Command: weirOn("skip", job, "--id", record),
	}
}

// ReadFileAgain moves a source to the beginning of a file. LAST is the snapshot that the job would
// start from.
func ReadFileAgain(uid, path string) Hint {
	return Hint{
		Loss:    "this repeats the records of the file that were read",
		Purpose: "to read it from its beginning, edit the job's last snapshot",
		Command: weir("snapshot", "edit", "LAST", "TO", "--operator", uid, "--split", path, "--offset", "0"),
	}
}
