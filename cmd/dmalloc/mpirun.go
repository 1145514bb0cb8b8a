package main

import (
	"strconv"

	"github.com/spf13/cobra"
)

// dmalloc starts its nodes itself. Under mpirun or srun, each rank would start a whole cluster.

// rankVariables are the variables in which Open MPI, MPICH and Slurm give a process its rank, and the number of ranks.
var rankVariables = [][2]string{
	{"OMPI_COMM_WORLD_RANK", "OMPI_COMM_WORLD_SIZE"},
	{"PMI_RANK", "PMI_SIZE"},
	{"SLURM_PROCID", "SLURM_STEP_NUM_TASKS"},
}

// mpiRank returns the rank of this process, if it is one of several.
func mpiRank(getenv func(string) string) (rank, ranks int, found bool) {
	for _, names := range rankVariables {
		rank, rankErr := strconv.Atoi(getenv(names[0]))
		ranks, ranksErr := strconv.Atoi(getenv(names[1]))
		if rankErr == nil && ranksErr == nil {
			return rank, ranks, ranks > 1
		}
	}
	return 0, 0, false
}

// mayStartCluster reports whether a command line asks for a new cluster. One without a subcommand is taken to, because that is how
// an MPI program is started.
func mayStartCluster(root *cobra.Command, args []string) bool {
	cmd, _, err := root.Find(args)
	return len(args) == 0 || err != nil || cmd.Name() == "up" || cmd.Name() == "drill"
}

// refuseRanks lets the first rank say what to type instead, and returns the exit status. The others succeed, because mpirun would
// end the first as soon as one of them fails.
func refuseRanks(rank, ranks int) int {
	if rank != 0 {
		return exitOK
	}
	tell("dmalloc: this is one of %d ranks of mpirun or srun, but dmalloc starts its nodes itself; run it directly: `%s up -n %[1]d`, with --hostfile FILE for other hosts",
		ranks, programName())
	return exitUsage
}
