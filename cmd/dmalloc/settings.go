package main

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dmalloc/cmd/internal/flags"
	"dmalloc/internal/launcher"
	"dmalloc/message"
)

// settingsFlags are the settings of a cluster, which `up` and `node --peers` share.
type settingsFlags struct {
	replicas         int
	companies        int
	registerReplicas int
	registers        string
	memory           flags.Size
	replaceAfter     replaceAfter
	cache            flags.Size
	writeBack        bool
	runs             int
	acks             string

	// These record which flags were set explicitly, to distinguish an explicit zero from the default.
	writeBackGiven, cacheGiven, runsGiven                             bool
	replicasGiven, companiesGiven, registerReplicasGiven, memoryGiven bool
}

func (f *settingsFlags) add(fl *pflag.FlagSet) {
	fl.IntVar(&f.replicas, "replicas", 0, "initial number of owners (replicas) of each company (default 3)")
	fl.IntVar(&f.companies, "companies", 0, "initial number of companies (shards) to spread data over (default: one per node, and those on the same hosts are filled one after another)")
	fl.IntVar(&f.registerReplicas, "register-replicas", 0, "number of replicas of each register; with 2, a register is unavailable while either node is down (default: --replicas, but at least 3)")
	fl.StringVar(&f.registers, "registers", "", "register protocol: plain or signed; signed registers tolerate Byzantine replicas: 1 of 4, or 2 of 7 with at least 7 nodes (default plain)")
	fl.Var(&f.memory, "memory", "heap memory that each node contributes (default 1GiB)")
	fl.Var(&f.replaceAfter, "replace-after", "how long a node may be down before its replicas move to other nodes: a duration, or never (default 1m)")
	fl.Var(&f.cache, "cache", "size of each node's cache of leased pages (default 64MiB)")
	fl.BoolVar(&f.writeBack, "write-back", false, "buffer writes under an exclusive lease until the lease is synced, released or ended; faster, but buffered writes are lost if the node fails")
	fl.IntVar(&f.runs, "runs", 0, "number of small blocks that a node preallocates at a time, so that most small allocations need no log entry; try 64 (default 0: disabled)")
	fl.StringVar(&f.acks, "acks", "", "owners that must store a change before it is acknowledged: majority or all; with all, changes block while an owner is down (default majority)")
}

// given notes which of the flags were set.
func (f *settingsFlags) given(cmd *cobra.Command) {
	changed := cmd.Flags().Changed
	f.writeBackGiven = changed("write-back")
	f.cacheGiven = changed("cache")
	f.runsGiven = changed("runs")
	f.replicasGiven = changed("replicas")
	f.companiesGiven = changed("companies")
	f.registerReplicasGiven = changed("register-replicas")
	f.memoryGiven = changed("memory")
}

// apply validates the flags and puts them into cfg. A setting that the user has not given stays zero or nil there, which means the
// value in the data directory, or else the default.
func (f *settingsFlags) apply(cfg *launcher.Config) error {
	cfg.Replicas = f.replicas
	cfg.Companies = f.companies
	cfg.RegisterReplicas = f.registerReplicas
	cfg.Memory = uint64(f.memory)
	cfg.ReplaceAfter = int(f.replaceAfter)
	cfg.Cache = uint64(f.cache)
	cfg.Acks = f.acks
	if f.writeBackGiven {
		cfg.WriteBack = &f.writeBack
	}

	switch f.registers {
	case "":
	case "plain", "signed":
		cfg.Signed = new(f.registers == "signed")
	default:
		return usage("invalid --registers %s: expected plain or signed", message.Quote(f.registers))
	}

	if f.runsGiven {
		cfg.Runs = &f.runs
	}
	if f.runs < 0 || f.runs > message.MaxRun {
		return usage("invalid --runs %d: expected 1 to %d blocks, or 0 to disable preallocation", f.runs, message.MaxRun)
	}

	if f.acks != "" {
		if _, err := message.ParseAcks(f.acks); err != nil {
			return usage("invalid --acks %s: expected majority or all", f.acks)
		}
		acksAll := message.AcksDefault.All(f.acks)
		if acksAll && f.runs > 0 {
			return usage("--acks all cannot be combined with --runs %d: a node allocates preallocated blocks without waiting for the other owners", f.runs)
		}
	}

	if f.cacheGiven && f.cache == 0 {
		return usage("invalid --cache 0: leases require a cache; omit the option, or specify a size such as 4MiB")
	}
	if f.replicasGiven && f.replicas < 1 {
		return usage("invalid --replicas %d: a company needs at least one owner", f.replicas)
	}
	if f.companiesGiven && (f.companies < 1 || f.companies > message.MaxCompany) {
		return usage("invalid --companies %d: a heap has 1 to %d companies", f.companies, message.MaxCompany)
	}
	if f.registerReplicasGiven && f.registerReplicas < 1 {
		return usage("invalid --register-replicas %d: a register needs at least one replica", f.registerReplicas)
	}
	if f.memoryGiven && f.memory == 0 {
		return usage("invalid --memory 0: specify a positive size, such as 64MiB")
	}
	return nil
}
