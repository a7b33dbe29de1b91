//go:build !amd64

package csvindex

func withEach(f func(version string)) { f("generic") }
