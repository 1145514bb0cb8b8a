package matrix

import (
	"math/rand/v2"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// DrawThresholds lowers about half of the internal thresholds, each independently of the others (swarm testing). Lowering all of
// them would hide bugs too: a replica that always loads a Raft snapshot never replays a long log.
func DrawThresholds(dice *rand.Rand) testcluster.Option {
	// draw returns 0, which selects the default, in half of the cases. Otherwise it returns tiny, or a value between tiny and
	// small.
	draw := func(tiny, small int) int {
		choices := []int{0, 0, tiny, tiny + 1 + dice.IntN(small-tiny)}
		return choices[dice.IntN(4)]
	}
	t := message.Thresholds{
		RetryRecords:   draw(64, 1024),
		EntryWorkBytes: draw(1, 4096),
		DropKeyBytes:   draw(64, 600),
		ReapKeys:       draw(1, 4),
		KeyChunkBytes:  draw(32, 256),

		RaftSnapshotEntries: draw(60, 400),
		RaftIdleMS:          draw(250, 1000),
		ReloadEntries:       draw(40, 200),
		DragonboatTickMS:    draw(700, 5000),
		JournalBytes:        draw(16<<10, 256<<10),

		ScrubMS:   draw(50, 1000),
		CompareMS: draw(1, 2000),

		TreeFanout:      draw(4, 12),
		ReplyRows:       draw(2, 8),
		PageKeys:        draw(2, 12),
		BatchKeys:       draw(2, 12),
		MoveKeys:        draw(2, 12),
		MoveScanKeys:    draw(8, 64),
		FileChunkBytes:  draw(512, 2048),
		CompactionBytes: draw(8<<10, 32<<10),
		FeedBytes:       draw(256, 4096),
		FeedValueBytes:  draw(1, 64),
		WatchBytes:      draw(1024, 16<<10),
		LiveBytes:       draw(1, 4096),
		WriteBackBytes:  draw(1, 1024),

		FetchChunks:  draw(4, 32),
		PackBytes:    draw(4<<10, 64<<10),
		SegmentBytes: draw(512, 8<<10),
		RegisterRows: draw(1, 4),
	}
	if dice.IntN(2) == 0 { // lower this one less often, because the workloads cannot check a retry whose stored reply was evicted
		t.RetryRecords = 0
	}
	return func(s *message.Settings) { s.Thresholds = t }
}
