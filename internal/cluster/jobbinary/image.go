package jobbinary

import (
	"path/filepath"

	"github.com/weirstream/weir/internal/base/exit"
)

// imageJobs is the folder that holds the job programs in a container image.
const imageJobs = "/opt/weir/jobs"

// ResolveImageProgram returns the only program in the folder imageJobs if target names that folder.
// It returns any other target unchanged.
func ResolveImageProgram(target string) (string, error) {
	if target != imageJobs {
		return target, nil
	}
	all, err := filepath.Glob(imageJobs + "/*")
	switch {
	case err != nil || len(all) == 0:
		return "", exit.New(exit.CodeUsage, "NO_BINARY", "this image has no job program in "+imageJobs,
			"name the program in JOBS when you make the image")
	case len(all) > 1:
		return "", exit.New(exit.CodeUsage, "NO_BINARY", "this image has several job programs; name one of them", all...)
	}
	return all[0], nil
}
