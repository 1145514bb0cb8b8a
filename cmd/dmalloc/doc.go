// Command dmalloc runs, inspects and tests a heap that is replicated across a cluster. Each subcommand has its own file, which
// turns flags into a configuration, calls other packages to do the work, and maps errors to an exit status.
//
// # Terms
//
//   - The launcher is the process that has started a cluster's nodes, and that stops them and injects faults. A standalone node
//     has none. The launcher keeps a numbered list of the cluster's events, which its method Chronicle returns.
//   - A node has two addresses. Its message address is for dmalloc's own protocol, which nodes and Go clients speak. Its HTTP
//     address is for the web page and the HTTP API.
//   - A node's control socket is a Unix socket, through which programs on the same machine reach the node and its mapd (the
//     paging daemon). The control port is different: there nodes and clients reach the launcher.
//   - A persistent cluster has a data directory that the user named with --data. Any other cluster is temporary.
//   - The directory, without "data", is company 0, which stores the cluster's metadata (message.Directory). The method Present
//     lists the nodes that have not left the cluster permanently.
//   - A hostfile lists the hosts of a cluster. A host's slots are the number of nodes that it may run. The agent is the remote
//     shell, such as ssh, that reaches the hosts.
//   - A token is a secret that a caller presents to a node. It is unrelated to the fencing token of a lock.
//   - A session is one run of the shell (package repl), whether interactive or scripted.
//   - client.Heap is the client's API for the whole cluster. A client.Conn is a Heap with its connections, and must be closed.
//     Its method Home returns the node through which it enters the cluster.
//
// # Conventions
//
//   - A subcommand fails by returning an error of type exit, which has the exit status. The function usage makes one for a
//     mistake on the command line. startExit and connectExit make one from a failure to start or to reach a cluster.
//   - The flags of a subcommand are the fields of a struct, such as upFlags. Its method add registers them, given notes which
//     ones the user has set, and check validates them.
//   - tell prints a message for the user to standard error. Standard output is for results. launcherNotices prints the messages
//     that may arrive while a shell is running.
//   - startCluster (up.go) starts a cluster, and makes this process its launcher. attach (shell.go) and the type target
//     (target.go) connect to a cluster that is already running. attach returns the connection, the cluster's launcher or nil,
//     and the options for further connections.
//   - variableOf returns the environment variable of a flag, such as DMALLOC_CERTS for --certs.
package main
