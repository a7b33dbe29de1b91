package file

import (
	"maps"
	"slices"
)

// finishedFile is a published file. Of a growing file and its parts it is the longest.
type finishedFile struct {
	size   int64 // bytes
	part   bool
	exists bool
}

// finishedFiles has the published files of an inventory. A sink numbers its files consecutively, so
// they are kept in pages, by the first id of each. A file then takes about 12 bytes.
type finishedFiles map[fileID]*finishedPage

// pageFiles is the number of files in a page, which then takes 512 bytes.
const pageFiles = 62

type finishedPage struct {
	sizes        [pageFiles]int64
	part, exists uint64 // a bit for each file
}

// pageOf returns the first id in the page of a file, and the file's index in it.
func pageOf(id fileID) (first fileID, i uint64) {
	i = id.Number % pageFiles
	id.Number -= i
	return id, i
}

func (all finishedFiles) get(id fileID) finishedFile {
	first, i := pageOf(id)
	p := all[first]
	if p == nil {
		return finishedFile{}
	}
	return finishedFile{size: p.sizes[i], part: p.part>>i&1 != 0, exists: p.exists>>i&1 != 0}
}

func (all finishedFiles) set(id fileID, f finishedFile) {
	first, i := pageOf(id)
	p := all[first]
	if p == nil {
		p = new(finishedPage)
		all[first] = p
	}
	p.sizes[i] = f.size
	p.part = p.part&^(1<<i) | uint64(flagIf(f.part, 1))<<i
	p.exists = p.exists&^(1<<i) | uint64(flagIf(f.exists, 1))<<i
}

// pages returns the first ids of all pages, sorted.
func (all finishedFiles) pages() []fileID { return slices.SortedFunc(maps.Keys(all), fileID.compare) }

// pagesOf returns those of the sorted pages that may have files of t.
func pagesOf(t tally, pages []fileID) []fileID {
	first, _ := pageOf(fileID{t.Series, t.First})
	begin, _ := slices.BinarySearchFunc(pages, first, fileID.compare)
	end, found := slices.BinarySearchFunc(pages, fileID{t.Series, t.Last}, fileID.compare)
	if found {
		end++
	}
	return pages[begin:end]
}

// count returns tallies with the given times for the wanted files in the sorted pages.
func (all finishedFiles) count(pages []fileID, from, to int64, wanted func(fileID) bool) (tallies []tally) {
	for _, id := range pages {
		for range pageFiles {
			f := all.get(id)
			t := tallyOf(id, f.part, f.size, from, to)
			switch last := len(tallies) - 1; {
			case f.size == 0 || !wanted(id):
			case last >= 0 && tallies[last].continuedBy(t):
				tallies[last].join(t)
			default:
				tallies = append(tallies, t)
			}
			id.Number++
		}
	}
	return tallies
}
