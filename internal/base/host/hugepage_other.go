//go:build !linux

package host

func adviseHugePages[T any]([]T) {}
