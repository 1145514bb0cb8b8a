package member

import "time"

const (
	defaultProbeInterval = 500 * time.Millisecond
	largeClusterSize     = 32

	watchInterval      = time.Second            // between the watcher's checks of the load and the clock
	forcedRefreshTicks = 10                     // after this many watchIntervals, the table is refreshed even without gossip
	refreshPauseFactor = 20                     // after a refresh, the watcher sleeps this many times as long as it took
	gossipSettleTime   = 10 * time.Millisecond  // time for memberlist to process gossip before a refresh
	rejoinInterval     = 2 * time.Second        // nominal time between attempts to join nodes that are not alive
	stallThreshold     = 2 * time.Second        // a watcher that has not run for this long triggers a resync
	resyncPeers        = 3                      // nodes that a resync contacts
	streamTimeout      = 2 * time.Second        // for a request and its response
	pushPullInterval   = 15 * time.Second       // between a node's table exchanges with a live peer
	gossipInterval     = 200 * time.Millisecond // longest wait for gossip that cannot piggyback on a probe
	gossipToDead       = 30 * time.Second       // how long dead nodes still get gossip, so that they can refute their death

	largeLoadChangeDelay = time.Second     // minimum time since the last advertisement, if the load has changed much
	smallLoadChangeDelay = 5 * time.Second // the same for any other change

	maxPackets       = 256       // received packets queued for memberlist; further ones are dropped
	maxStreams       = 16        // each: outgoing requests, partly received requests, requests being served
	partSize         = 16 << 10  // bytes of a stream message per packet
	maxMessage       = 128 << 10 // bytes of a stream message; the table of 1024 nodes takes about 90 KiB
	maxParts         = maxMessage / partSize
	gossipPacketSize = 8 << 10  // bytes of gossip per packet; enough for a hundred nodes that start at once
	maxPacket        = 64 << 10 // bytes
	maxIndirects     = 256      // indirect probes per second on behalf of others; each costs memberlist a goroutine
	maxLogLines      = 20       // memberlist log lines per second
	maxHandoff       = 256      // length of memberlist's queue of unprocessed gossip
)
