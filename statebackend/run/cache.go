package run

import "bytes"

// BlockCache keeps decompressed data blocks for Cursors. A range, such as the entries of one map, needs a block of
// each run, because filters only know whole keys. The cache belongs to one goroutine. The zero value keeps nothing.
type BlockCache struct {
	// Limit is the most bytes of blocks. It may be changed at any time.
	Limit int64

	blocks map[blockID][]byte
	bytes  int64
}

type blockID struct {
	index  uint64 // Index.id
	offset uint64
}

// put keeps a copy of a block. If there is no room it drops any others: the map's order is random, which is
// nearly as good as dropping the oldest.
func (c *BlockCache) put(id blockID, data []byte) {
	size := int64(len(data))
	for old, b := range c.blocks {
		if c.bytes+size <= c.Limit {
			break
		}
		c.bytes -= int64(len(b))
		delete(c.blocks, old)
	}
	if size > c.Limit {
		return
	}
	if c.blocks == nil {
		c.blocks = map[blockID][]byte{}
	}
	c.blocks[id] = bytes.Clone(data)
	c.bytes += size
}
