package host

// HugePages requests pages of 2 MiB for the memory of s, up to its capacity, and returns s. Call it
// before writing to s: memory that already has small pages gets others later, if at all. Small
// slices are ignored.
//
// Looking up one of a million keys misses the TLB as well as the caches. With huge pages, a running
// count of 1,000,000 keys takes 14 % less CPU time. The Go runtime does not request them. If
// the kernel has them disabled (/sys/kernel/mm/transparent_hugepage), nothing changes.
func HugePages[T any](s []T) []T {
	adviseHugePages(s)
	return s
}
