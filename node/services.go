package node

import (
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/cluster/leadership"
	"dmalloc/internal/server/cluster/packer"
	"dmalloc/internal/server/cluster/placement"
	"dmalloc/internal/server/cluster/resources"
	"dmalloc/internal/server/cluster/upgrade"
	"dmalloc/internal/server/company/crosscheck"
	"dmalloc/internal/server/company/naming"
	"dmalloc/internal/server/company/recovery"
	"dmalloc/internal/server/documents/pagers"
	"dmalloc/internal/server/observe/raftstate"
	"dmalloc/internal/server/observe/recorder"
	"dmalloc/internal/server/observe/statuswatch"
	"dmalloc/internal/server/programs/job"
	"dmalloc/internal/server/programs/job/dispatch"
	"dmalloc/internal/server/registers/keeper"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/snapshots/receipts"
	"dmalloc/internal/server/tables/fence"
	"dmalloc/internal/server/tables/keyviews"
	"dmalloc/internal/server/tables/lockqueue"
	"dmalloc/internal/server/tables/rebalance"
	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// openServices builds the node's services. It runs before the transport listens and before any log is replayed, so no
// hook or handler can meet a service that does not exist yet. The hooks run in the order of the list, and Close in the
// reverse order. A constructor must not use the transport, the replicas or the client yet.
func (n *Node) openServices() (err error) {
	n.receipts, err = receipts.Open(host{n}, n.cfg.Settings.Cluster, n.fail)
	if err != nil {
		return err
	}
	// The stall detector notices pauses of this process. It is created after the last slow step, which would count as a stall.
	n.stalls = stall.New((&boottime.Clock{Source: n.cfg.Uptime}).Now)

	n.recovery = recovery.New(host{n}, n.cfg.Incarnation)
	n.repairs = n.newRepairs()
	n.upgrade = upgrade.New(host{n}, n.cfg.Supports)
	n.registers = keeper.New(host{n}, func(token uint64) time.Time { return n.snapshots.LastAwaited(token) })
	restarted := n.identity.Boot > 1 || n.cfg.Join
	n.recorder = recorder.New(n.cfg.ID, restarted)
	n.openLeasing()
	moves := rebalance.New(host{n}, n.stalls)
	n.documents = n.newDocuments(moves.AddTable)
	n.snapshots = n.newSnapshots()
	locks := lockqueue.New(host{n}, n.stalls)
	n.fence = fence.New(host{n}, n.stalls, n.freshDirectory)
	n.names = naming.New(host{n}, n.freshDirectory)

	n.jobs = job.New(job.Config{Log: n.cfg.Log})
	jobs := dispatch.New(host{n}, dispatch.Config{
		Runner:        n.jobs,
		Near:          func() *client.Heap { return n.nearHeap },
		Loads:         n.loads,
		Suspected:     n.suspectOrDead,
		RegisterNodes: n.registers.Nodes,
		AskOnce:       n.askOnce,
		Uptime:        n.cfg.Uptime,
	})

	n.statusWatch = statuswatch.New(host{n}, statuswatch.Config{
		Stats:       n.stats,
		Status:      n.Status,
		ReportVotes: func(on bool) { n.owners.TraceVotes(on) },
	})

	n.resources = resources.New(host{n}, resources.Config{
		Memory:    n.cfg.Memory,
		Zone:      n.cfg.Zone,
		Machine:   n.cfg.Machine,
		DiskSpace: n.cfg.DiskSpace,
		SyncDelay: n.syncDelay,
		Admitted:  n.startRecorded,
		Down:      n.dead,
		Refresh:   n.refreshDirectory,
		Fail:      n.fail,
		AwaitDisk: n.cfg.AwaitDisk,
		Probed:    n.latency.AddProbe,
	})
	n.packer = packer.New(host{n}, n.cfg.ReadCPU)
	n.compare = crosscheck.New(host{n}, crosscheck.Config{
		Period:  time.Duration(n.cfg.Settings.Thresholds.CompareMS) * time.Millisecond,
		Repairs: n.repairs,
		DiskLow: n.resources.DiskLow,
	})

	n.raftState = raftstate.New(host{n}, raftstate.Config{
		Dir:        n.cfg.Dir,
		Now:        n.now,
		Election:   n.cfg.Settings.ElectionTimeout(),
		Slack:      n.latency.Slack,
		Operations: n.table.Log,
		Reconcile:  n.awaitRound,
	})

	master := leadership.NewMaster(host{n})
	noLauncher := n.cfg.Discovery != nil // only a node without a launcher has to discover its peers
	balancer := leadership.NewBalancer(host{n}, noLauncher)
	n.transfers = leadership.NewTransfers(host{n}, master, leadership.Config{
		Started:         n.started,
		FirstStart:      n.identity.Boot == 1,
		Learn:           n.cfg.Settings.Learn,
		ElectionTimeout: n.cfg.Settings.ElectionTimeout(),
		SuspendCache:    n.documents.SuspendCache,
	})
	n.placement = placement.New(host{n}, placement.Config{
		Resources: n.resources,
		Transfers: n.transfers,
		Stats:     n.stats,
		Refresh:   n.refreshDirectory,
		Propose:   n.documents.Propose,
	})

	commands, faults, err := n.newControlPlane()
	if err != nil {
		return err
	}

	n.services, err = service.NewSet(
		// Each round of the reconcile loop first lets these change the cluster.
		n.registers.Service(),
		n.placement.Service(),
		balancer.Service(),
		master.Service(),
		n.transfers.Service(),
		n.upgrade.Service(),
		n.repairs.Service(),
		n.compare.Service(),

		n.receipts.Service(),
		n.lessor.Service(),
		n.lessor.MappingService(),
		n.documents.Service(),
		n.snapshots.Service(),
		n.holder.Service(),
		n.runs.Service(),
		n.runs.RecoveryService(),
		n.names.Service(),
		moves.Service(),
		locks.Service(),
		n.fence.Service(),
		jobs.Service(),
		keyviews.New(host{n}),
		pagers.New(host{n}),
		n.statusWatch.Service(),
		n.raftState.Service(),
		service.Service{
			Name:     "recorder",
			Handlers: map[message.Op]service.Handler{message.TRACE: n.recorder.Handle},
			Tick:     n.recorder.Expire,
		},
		n.resources.Service(),
		n.packer.Service(),
		n.newDiscovery().Service(),
		commands,
		faults,

		// The node's own handlers: paths.go and operations.go.
		n.requestPaths(locks, moves),
		n.coreService(),
	)
	return err
}
