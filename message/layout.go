package message

// Layout is an occupancy map of a company's address window, which it divides into cells of equal size, starting at the base.
type Layout struct {
	Cell uint64 `json:"cell"` // bytes
	// Used has one digit for each cell, up to the last one in use: from 0 for an empty cell to 9 for a full one.
	Used  string `json:"used"`
	Free  uint64 `json:"free"`  // bytes of the largest free range that can be allocated
	AtMS  int64  `json:"at_ms"` // when the map was computed
	Holes int    `json:"holes"` // free ranges between allocations
}

// MaxCells is the maximum number of cells in a Layout.
const MaxCells = 512

// SpaceRanges is the Value of a SPACE request for the blocks and free ranges of a company, instead of its Layout.
const SpaceRanges = 1
