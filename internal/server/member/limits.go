package member

import "time"

const (
	defaultProbeInterval = 500 * time.Millisecond
	largeClusterSize     = 32

	watchInterval      = time.Second            // between two looks at the load
	forcedRefreshTicks = 10                     // intervals after which memberlist's table is read without a sign of news
	refreshPauseFactor = 20                     // reading that table takes at most this part of the time
	gossipSettleTime   = 10 * time.Millisecond  // that memberlist has to digest news
	rejoinInterval     = 2 * time.Second        // between two attempts to join nodes that are not alive
	stallThreshold     = 2 * time.Second        // a watcher that was not scheduled for so long asks what it missed
	resyncPeers        = 3                      // how many others it asks
	streamTimeout      = 2 * time.Second        // for a question and its answer
	pushPullInterval   = 15 * time.Second       // between a node's exchanges with one that is alive
	gossipInterval     = 200 * time.Millisecond // news that found no probe to ride on waits this long at most
	gossipToDead       = 30 * time.Second       // for so long the dead hear of their death and can refute

	largeLoadChangeDelay = time.Second     // a load that changed much is spread after so long
	smallLoadChangeDelay = 5 * time.Second // one that changed at all after so long

	maxPackets       = 256       // arrived packets that wait for memberlist; further ones are dropped
	maxStreams       = 16        // of each: questions of ours, questions arriving, questions being answered
	partSize         = 16 << 10  // bytes of a stream's message in one packet
	maxMessage       = 128 << 10 // bytes of a stream's message: the table of 1024 nodes has about 90 KiB
	maxParts         = maxMessage / partSize
	gossipPacketSize = 8 << 10  // bytes of news in one packet: enough for a hundred nodes that start at once
	maxPacket        = 64 << 10 // bytes of a packet
	maxIndirects     = 256      // indirect probes a second done for others; each costs memberlist a goroutine
	maxLogLines      = 20       // lines of memberlist a second that are logged
	maxHandoff       = 256      // memberlist's queue of news not yet digested
)
