package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/base/host"
)

// This file keeps preloaded files from filling the disk.

// errDiskFull says that preloaded files would take room that running subtasks may need.
var errDiskFull = errors.New("too little of the disk would be free")

// copiesLeaveFree is the percentage of the disk that standby copies leave free. The kubelet evicts pods below
// 10 or 15 %, and YARN gives up a disk below 10 %, so copies must yield before that.
const copiesLeaveFree = 20

// checkDisk returns errDiskFull if the downloads would make the disk nearly full. That holds only for a
// Preload of files, without which the job can still move. A blue/green upgrade would fail.
func (p *preloading) checkDisk() error {
	bytes, dir := p.remaining(), p.w.cacheDir
	switch {
	case !p.filesOnly || !p.downloads:
	case p.copies:
		// A copy that has just fit would be given up at the next merge, and then be downloaded again.
		if host.DiskWouldHaveLess(dir, bytes+bytes/2, copiesLeaveFree) {
			return fmt.Errorf("keep standby copies in %s: %w: less than a fifth", dir, errDiskFull)
		}
	// In a rolling restart the host still has the files of the subtasks that it has run before.
	case host.DiskWouldBeNearlyFull(dir, bytes) && host.DiskWouldBeNearlyFull(dir, bytes-p.w.backends.cache.Reclaimable()):
		return fmt.Errorf("fetch %d MiB of keyed state to %s: %w: less than a tenth", (bytes+1<<20-1)>>20, dir, errDiskFull)
	}
	return nil
}

// freeIfFull makes preloaders drop their files if err is errDiskFull, and reports whether it is. Of
// standby copies it gives up those of one slot, because the others may fit.
func (p *preloading) freeIfFull(err error) bool {
	if !errors.Is(err, errDiskFull) {
		return false
	}
	slot, remaining := p.largestDownload()
	if p.copies {
		p.noDisk = append(p.noDisk, uint32(slot))
	}
	if !p.copies || remaining == 0 { // a copy that has never fit is refused in each round
		p.w.log.Warn("preloaded files of keyed state are dropped", "cause", err)
	}
	p.subtasks = slices.DeleteFunc(p.subtasks, func(s preloadedSubtask) bool {
		drop := !p.copies || s.id.Index == slot
		if drop {
			_ = s.preloader.Prepare(context.Background(), nil) // the only error is that of a closed preloader
		}
		return drop
	})
	p.downloads = len(p.subtasks) > 0
	return true
}

// largestDownload returns the subtask index with the most bytes to download, and these bytes. Of equal ones it
// returns the highest.
func (p *preloading) largestDownload() (slot int, bytes int64) {
	bySlot := map[int]int64{}
	for _, s := range p.subtasks {
		bySlot[s.id.Index] += max(0, s.preloader.Remaining())
	}
	for i, n := range bySlot {
		if n > bytes || n == bytes && i > slot {
			slot, bytes = i, n
		}
	}
	return slot, bytes
}

// watchDisk drops files if the disk becomes nearly full before the next Preload. For standby copies it
// then repeats its response, whose error was result.
func (p *preloading) watchDisk(result error) {
	tick := time.NewTicker(reportInterval)
	defer tick.Stop()
	for p.downloads {
		select {
		case <-tick.C:
		case <-p.ctx.Done():
			return
		}
		for p.freeIfFull(p.checkDisk()) && p.copies {
			p.respond(result)
		}
	}
}
