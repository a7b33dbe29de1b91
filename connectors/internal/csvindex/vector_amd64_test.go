package csvindex

// withEach calls f with the plain Go version, and with AVX2 if the processor has it.
func withEach(f func(version string)) {
	if useAVX2 {
		f("avx2")
		useAVX2 = false
		defer func() { useAVX2 = true }()
	}
	f("generic")
}
