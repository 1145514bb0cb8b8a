package metrics

// Help has the help text of each dmalloc metric. A test compares it with the metrics that a node serves.
var Help = map[string]string{
	// The node and its requests.
	"dmalloc_answers_total":            "Replies sent by this node to clients and other nodes, by result code.",
	"dmalloc_boot":                     "Number of times this node has started.",
	"dmalloc_operation_seconds":        "Request latency on this node since it started, by operation. To aggregate across nodes, use dmalloc_operation_duration_seconds.",
	"dmalloc_stage_seconds":            "Latency of each stage of reads and writes on this node since it started. To aggregate across nodes, use dmalloc_stage_duration_seconds.",
	"dmalloc_detector":                 "State of each peer according to this node's failure detector: 1 for the current state (alive, suspect or dead).",
	"dmalloc_jobs_running":             "Jobs running on this node.",
	"dmalloc_malformed_requests_total": "Messages rejected because they could not be decoded.",

	"dmalloc_operation_duration_seconds": "Request latency on this node, by operation.",
	"dmalloc_stage_duration_seconds":     "Latency of each stage of reads and writes: queue (waiting for the previous log entry), commit (replicating and applying), read_index (confirming leadership), log_sync (syncing the Raft log to disk), register_sync (syncing registers to disk).",

	// Timing.
	"dmalloc_election_timeout_seconds": "Election timeout of this node's replicas. It rises above the configured one if syncs or round trips are slow.",
	"dmalloc_peer_round_trip_seconds":  "Measured round-trip time to each live node that shares a company with this one.",

	// Versions.
	"dmalloc_build_info":            "Always 1. The label has the version of dmalloc that this node runs.",
	"dmalloc_data_format":           "Data format of the cluster. It rises when all nodes support a newer one.",
	"dmalloc_data_format_supported": "Newest data format that this node's version supports.",

	// The disk.
	"dmalloc_disk_alarm":           "1 while the disk is so full that the node's companies refuse new data.",
	"dmalloc_disk_stalled_seconds": "Time for which the disk has not completed a write, or 0 if that is less than 5 seconds.",
	"dmalloc_disk_free_bytes":      "Free space on the file system that holds the node's data directory.",
	"dmalloc_disk_size_bytes":      "Size of the file system that holds the node's data directory.",

	// The HTTP server.
	"dmalloc_http_panics_total":     "HTTP requests that ended in a panic, which indicates a bug in dmalloc.",
	"dmalloc_http_picture_viewers":  "Open GET /v1/picture/watch streams on this node.",
	"dmalloc_http_document_streams": "Open document watch streams on this node.",
	"dmalloc_http_request_seconds":  "HTTP request latency, by route.",
	"dmalloc_http_requests_open":    "HTTP requests in progress.",
	"dmalloc_http_requests_total":   "HTTP requests, by route and status. The code cut means that the response was aborted.",

	// Companies.
	"dmalloc_companies_under_replicated":   "Companies, including the directory, that have too few live owners, as seen by this node.",
	"dmalloc_company_allocations":          "Allocations in the company, as applied by this replica.",
	"dmalloc_company_applied_index":        "Index of the last log entry applied by this replica of the company.",
	"dmalloc_company_capacity_bytes":       "Capacity of the company in bytes.",
	"dmalloc_company_leader_known":         "1 if this replica knows the company's leader.",
	"dmalloc_company_leads":                "1 if this node is the company's leader. Every node reports every company, whether or not it is an owner.",
	"dmalloc_company_missing_owners":       "Number of live owners that the company is missing. Reported only by its leader.",
	"dmalloc_company_resident_bytes":       "Memory used by this replica for the company's pages.",
	"dmalloc_company_retry_window_seconds": "Time for which the company has kept the results of requests. An older retry fails with too_old.",
	"dmalloc_company_key_window_seconds":   "Time for which the company has recognized the busiest caller's idempotency keys. An older retry without Idempotency-Age is applied again.",
	"dmalloc_company_term":                 "Raft term of the company. It increases with each election.",
	"dmalloc_company_used_bytes":           "Bytes allocated in the company.",
	"dmalloc_moves_total":                  "Replica moves planned by this node as the directory's leader.",
	"dmalloc_replicas_moved_total":         "Replica moves carried out by this node.",
	"dmalloc_transactions_settled_total":   "Multi-company allocations that this node resolved because their client had disappeared.",

	// The comparison of owners.
	"dmalloc_comparisons_total":                "Fingerprints that this node has computed of its replicas, to compare them with the other owners.",
	"dmalloc_comparison_milliseconds_total":    "Time that computing those fingerprints has taken.",
	"dmalloc_raft_snapshots_unconfirmed_total": "Raft snapshots that this node has discarded, because no other owner confirmed the state in time.",

	// Damage in replicas.
	"dmalloc_damage_found_total": "Cases of damage in this node's replicas, by what found them: read, write, snapshot, scrub (the periodic check) or comparison (with other owners).",
	"dmalloc_repairs_total":      "Damaged replicas that this node has repaired, by method: reloaded (from its own files) or replaced (by a copy from the other owners).",
	"dmalloc_replicas_damaged":   "Replicas on this node that are out of service, by stage: reloading, replacing, unrepaired (no intact copy is within reach) or disputed (the owners differ, and no majority agrees).",

	// Memory.
	"dmalloc_memory_bytes":             "Memory used by the node, by component.",
	"dmalloc_memory_cache_limit_bytes": "Memory limit for the cache of leased pages.",
	"dmalloc_memory_heap_limit_bytes":  "Memory limit for the pages of companies.",
	"dmalloc_memory_limit_bytes":       "Memory limit for the whole process.",
	"dmalloc_memory_resident_bytes":    "Resident memory of the process as reported by the operating system, excluding pages that --spill stores on disk.",
	"dmalloc_spill_bytes":              "Disk space used by pages in the --spill directory. 0 if pages are stored in memory.",

	// Leases, their cache, and preallocated blocks.
	"dmalloc_cache_budget_bytes":     "Memory currently available to the cache of leased pages.",
	"dmalloc_cache_bytes":            "Memory used by the cache of leased pages.",
	"dmalloc_cache_dirty_bytes":      "Bytes of cached writes that have not been written back yet.",
	"dmalloc_cache_evictions_total":  "Pages evicted from the cache to free memory.",
	"dmalloc_cache_hits_total":       "Reads served from the cache of leased pages.",
	"dmalloc_cache_lost_bytes_total": "Bytes of cached writes that could not be written back.",
	"dmalloc_cache_misses_total":     "Reads that missed the cache of leased pages.",
	"dmalloc_cache_pages":            "Leased pages in the cache.",
	"dmalloc_leases_expired_total":   "Leases granted by this node as a leader that expired.",
	"dmalloc_leases_granted_total":   "Leases granted by this node as a leader.",
	"dmalloc_leases_held":            "Leases held by this node.",
	"dmalloc_leases_revoked_total":   "Leases revoked by this node as a leader.",
	"dmalloc_runs":                   "Runs (batches of preallocated small blocks) held by this node.",
	"dmalloc_runs_blocks_left":       "Unused blocks in this node's preallocated runs.",
	"dmalloc_runs_claims_total":      "Claims sent by this node to report to companies which preallocated blocks are in use.",
	"dmalloc_runs_handed_out_total":  "Small blocks that this node allocated locally from its preallocated runs.",
	"dmalloc_runs_set_aside_total":   "Runs of small blocks preallocated for this node.",

	// Scheduled snapshots and backups.
	"dmalloc_backup_failing":              "1 if this node's last attempt to take a scheduled snapshot or write its file failed, otherwise 0.",
	"dmalloc_backup_failures_total":       "Failed attempts to take a scheduled snapshot or write its file.",
	"dmalloc_backup_interval_seconds":     "Interval of the snapshot schedule, or 0 if there is none.",
	"dmalloc_backup_last_success_seconds": "Time of the newest scheduled snapshot, in seconds since the Unix epoch, or 0. If the schedule writes files, only snapshots that this node has as a file count.",

	// Registers.
	"dmalloc_register_compactions_total":      "Compactions of the register file, which remove old values.",
	"dmalloc_register_disk_bytes":             "Size of the register files.",
	"dmalloc_register_epoch":                  "Version of the list of nodes that store registers.",
	"dmalloc_register_exchanges_total":        "Anti-entropy rounds in which this node compared its registers with another node's.",
	"dmalloc_register_live_bytes":             "Bytes of current values in the register files.",
	"dmalloc_register_reads_one_round_ratio":  "Fraction of register reads that completed in one round.",
	"dmalloc_register_reads_one_round_total":  "Register reads that completed in one round.",
	"dmalloc_register_reads_total":            "Register reads that clients reported to this node.",
	"dmalloc_register_reads_two_rounds_total": "Register reads that needed a second round because the replicas disagreed.",
	"dmalloc_register_requests_stale_total":   "Register requests rejected because the client's list of nodes was stale.",
	"dmalloc_register_shards_unavailable":     "Register shards that have too few live replicas for a write, as seen by this node.",
	"dmalloc_register_syncs_total":            "Syncs of the register file to disk.",
	"dmalloc_registers":                       "Registers stored on this node.",
	"dmalloc_registers_caught_up_total":       "Registers for which this node received a newer value from another node.",
	"dmalloc_registers_copied_total":          "Registers copied to this node because their placement changed.",
	"dmalloc_registers_forgotten_total":       "Registers deleted from this node because they moved to other nodes.",

	// The failure detector.
	"dmalloc_gossip_packets_dropped_total":  "Incoming failure detector packets dropped because the queue was full.",
	"dmalloc_gossip_packets_received_total": "Failure detector packets received.",
	"dmalloc_gossip_packets_refused_total":  "Failure detector packets rejected because they were malformed or came from a node that is not in the directory.",
	"dmalloc_gossip_packets_sent_total":     "Failure detector packets sent.",
	"dmalloc_gossip_packets_unsent_total":   "Failure detector packets that could not be sent.",

	// Raft logs and replicas.
	"dmalloc_log_syncs_total":            "Syncs of a single company's log, outside the shared journal.",
	"dmalloc_journal_syncs_total":        "Writes to the shared journal, each of which made the logs of several companies durable.",
	"dmalloc_journal_syncs_shared_total": "Log syncs that were replaced by writes to the shared journal.",
	"dmalloc_replicas_resting":           "Replicas on this node whose companies are quiescent: idle and not exchanging heartbeats.",

	// Raft messages.
	"dmalloc_raft_batches_refused_total":     "Batches of Raft messages and snapshot chunks that were dropped as malformed or misdirected.",
	"dmalloc_raft_log_again_bytes_out_total": "Bytes of log entries retransmitted to other replicas.",
	"dmalloc_raft_log_bytes_out_total":       "Bytes of log entries sent to other replicas.",
	"dmalloc_raft_other_bytes_out_total":     "Bytes of other Raft messages sent, such as heartbeats and votes.",
	"dmalloc_raft_snapshot_bytes_out_total":  "Bytes of Raft snapshots sent to other replicas.",

	// Snapshots of the heap.
	"dmalloc_snapshot_newest_seconds": "Time of the latest heap snapshot, in seconds since the Unix epoch.",
	"dmalloc_snapshots":               "Heap snapshots stored in the cluster.",

	// The transport between nodes and clients.
	"dmalloc_transport_accept_errors_total":   "Errors while accepting connections.",
	"dmalloc_transport_answers_dropped_total": "Replies dropped because the caller had stopped waiting.",
	"dmalloc_transport_bytes_in_total":        "Bytes received from nodes and clients.",
	"dmalloc_transport_bytes_out_total":       "Bytes sent to nodes and clients.",
	"dmalloc_transport_connections_open":      "Open connections to nodes and clients.",

	"dmalloc_transport_connections_closed_total":            "Connections closed.",
	"dmalloc_transport_connections_idle_closed_total":       "Idle connections of clients that were closed to make space for new ones.",
	"dmalloc_transport_connections_opened_total":            "Connections opened, both inbound and outbound.",
	"dmalloc_transport_connections_slow_closed_total":       "Connections closed because the peer stopped reading or sending.",
	"dmalloc_transport_dials_failed_total":                  "Failed attempts to connect to other nodes.",
	"dmalloc_transport_dials_total":                         "Attempts to connect to other nodes.",
	"dmalloc_transport_frames_abandoned_total":              "Replies dropped from the queue of a slow connection, because the client had stopped waiting.",
	"dmalloc_transport_frames_in_total":                     "Messages received from nodes and clients.",
	"dmalloc_transport_frames_lost_by_fault_total":          "Messages dropped by an injected link fault.",
	"dmalloc_transport_frames_malformed_total":              "Messages that violated the protocol and caused the connection to be closed.",
	"dmalloc_transport_frames_out_total":                    "Messages sent to nodes and clients.",
	"dmalloc_transport_frames_relayed_total":                "Messages relayed between nodes that have no direct link.",
	"dmalloc_transport_frames_unroutable_total":             "Messages that had no route to their destination.",
	"dmalloc_transport_hellos_refused_total":                "Connections rejected during the handshake: wrong cluster, wrong version or timeout.",
	"dmalloc_transport_raft_frames_dropped_total":           "Raft messages dropped because a link was down or full. Raft retransmits them.",
	"dmalloc_transport_raft_frames_other_incarnation_total": "Raft messages to or from a node that has been replaced.",
	"dmalloc_transport_requests_refused_busy_total":         "Requests rejected because too many were in progress.",
	"dmalloc_transport_strangers_dropped_total":             "Client connections closed to admit newer ones.",
	"dmalloc_transport_tls_handshakes_failed_total":         "Failed TLS handshakes.",

	// TLS.
	"dmalloc_certificate_expires_seconds": "Expiry time of the node's certificate, in seconds since the Unix epoch.",
	"dmalloc_certificate_usable":          "0 if the node's certificate has expired or was replaced by unusable files, otherwise 1.",
}
