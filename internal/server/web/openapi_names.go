package web

// The names in this file become type names in generated clients, so they must not change. TestSchemasAreNamed says what a new
// route has to add here.

// typeNames maps the Go types in responses, as %T prints them, to the names of their schemas.
var typeNames = map[string]string{
	"json.RawMessage": "JSONValue",

	// Memory, names, leases and transactions.
	"message.Addr":       "Address",
	"message.Allocation": "Allocation",
	"message.Block":      "Block",
	"web.allocated":      "MallocResult",
	"web.page":           "AllocationPage",
	"web.described":      "AllocationDetails",
	"web.behind":         "AllocationCompany",
	"web.written":        "WriteResult",
	"web.swapped":        "CompareAndSwapResult",
	"web.added":          "FetchAddResult",
	"message.Name":       "AllocationName",
	"web.nameList":       "AllocationNameList",
	"message.Lease":      "Lease",
	"web.leaseList":      "LeaseList",
	"web.synced":         "SyncResult",
	"web.transacted":     "TransactionResult",
	"client.TxResult":    "TransactionChangeResult",

	// Batches.
	"web.batchResponse[dmalloc/internal/server/web.mallocElement]": "MallocBatchResult",
	"web.batchResponse[dmalloc/internal/server/web.elementResult]": "BatchResult",
	"web.batchResponse[dmalloc/internal/server/web.readElement]":   "ReadBatchResult",
	"web.batchResponse[dmalloc/internal/server/web.putElement]":    "PutBatchResult",
	"web.batchResponse[dmalloc/internal/server/web.getElement]":    "GetBatchResult",

	"web.elementError":  "BatchElementError",
	"web.elementResult": "BatchElementResult",
	"web.mallocElement": "MallocElementResult",
	"web.readElement":   "ReadElementResult",
	"web.putElement":    "PutElementResult",
	"web.getElement":    "GetElementResult",

	// Snapshots.
	"snapshots.Status":   "Snapshot",
	"web.snapshotList":   "SnapshotList",
	"message.Schedule":   "SnapshotSchedule",
	"web.snapped":        "CreateSnapshotResult",
	"web.loadedSnapshot": "LoadSnapshotResult",
	"web.restored":       "RestoreSnapshotResult",

	// Registers.
	"web.register":      "Register",
	"message.Tag":       "RegisterTag",
	"web.tagged":        "WriteRegisterResult",
	"web.registerPage":  "RegisterPage",
	"web.registerRow":   "RegisterSummary",
	"web.registerPlace": "RegisterPlacement",
	"health.Liar":       "ByzantineNode",
	"message.Registers": "RegisterMembership",
	"message.Member":    "RegisterMember",
	"web.spread":        "SetRegisterMembersResult",

	// Documents.
	"web.namespace":         "Namespace",
	"web.namespaceList":     "NamespaceList",
	"message.Pager":         "PagerConfig",
	"document.Document":     "Document",
	"document.Entry":        "DocumentEntry",
	"document.Change":       "DocumentChange",
	"document.Met":          "DocumentConflict",
	"web.documentPage":      "DocumentPage",
	"documents.DocumentRow": "DocumentSummary",
	"documents.Edited":      "DocumentEditResult",
	"web.created":           "CreateDocumentResult",
	"web.pagerCalls":        "PagerCallList",
	"web.pagerCall":         "PagerCall",
	"web.toolAnswer":        "DocumentToolResult",

	// Tables.
	"message.Table":       "Table",
	"message.PlacedTable": "TableDetails",
	"web.tableList":       "TableList",
	"tables.TableRow":     "TableRow",
	"web.tablePage":       "TableRowPage",
	"web.removedKeys":     "RemovePrefixResult",
	"transfer.Imported":   "ImportResult",
	"message.Placement":   "Placement",
	"message.SlotShare":   "SlotShare",
	"message.SlotFlow":    "SlotMigrationSummary",
	"message.SlotMove":    "SlotMigration",

	// Locks and jobs.
	"web.heldLock":      "Lock",
	"web.lockList":      "LockList",
	"web.acquiredLock":  "AcquireLockResult",
	"web.lockTerm":      "RenewLockResult",
	"message.Job":       "JobModule",
	"web.jobRow":        "Job",
	"web.jobList":       "JobList",
	"message.JobResult": "JobResult",

	// Nodes and companies.
	"control.Node":      "ClusterNode",
	"web.nodeList":      "ClusterNodeList",
	"message.MemoryUse": "MemoryUsage",
	"message.Removal":   "RemoveNodeResult",
	"web.downed":        "StopNodeResult",
	"web.ordered":       "StartNodeResult",
	"admin.Successor":   "LeaderFailover",
	"admin.Company":     "Company",
	"web.companyList":   "CompanyList",
	"admin.Moving":      "ReplicaMove",
	"admin.Recovery":    "RecoverCompanyResult",
	"admin.Survivor":    "SurvivingReplica",
	"web.leading":       "TransferLeadershipResult",
	"admin.Mastery":     "SetMasterResult",
	"message.Tenure":    "LeaderTerm",
	"web.leaderList":    "LeaderHistory",

	// Status.
	"health.Report":        "ClusterStatus",
	"health.Cluster":       "ClusterSummary",
	"health.Node":          "NodeStatus",
	"health.Clock":         "ClockOffset",
	"health.Company":       "CompanyStatus",
	"health.Registers":     "RegisterStatus",
	"health.Expiry":        "CertificateExpiry",
	"health.Backup":        "BackupStatus",
	"health.BackupFailure": "BackupFailure",
	"web.vital":            "HealthCheck",
	"web.Thin":             "UnderReplicatedCompany",
	"web.nodeOrigins":      "OriginList",
	"web.index":            "RouteList",
	"web.indexRow":         "Route",

	// The live view of the cluster.
	"picture.State":   "ClusterView",
	"picture.Node":    "NodeView",
	"picture.Company": "CompanyView",
	"picture.Owner":   "ReplicaView",
	"picture.Votes":   "ElectionView",
	"picture.Link":    "LinkView",
	"picture.Event":   "TimelineEvent",
	"message.Layout":  "MemoryLayout",

	// Fault injection.
	"health.Fault":   "Fault",
	"web.faultList":  "FaultList",
	"web.healedList": "HealResult",
	"web.damaged":    "CorruptNodeResult",
	"message.Flip":   "BitFlip",
	"message.Monkey": "ChaosMonkeyStatus",
}

// requestNames overrides the names of request bodies, by route. By default, the body of acquireLock is an AcquireLockRequest.
var requestNames = map[string]string{
	"transact":        "TransactionRequest",
	"snap":            "CreateSnapshotRequest",
	"lease":           "AcquireLeaseRequest",
	"spreadRegisters": "SetRegisterMembersRequest",
	"makeNamespace":   "CreateNamespaceRequest",
	"postDocument":    "DocumentInput",
	"putDocument":     "DocumentInput",
	"pushDocument":    "DocumentInput",
	"patchDocument":   "DocumentEdit",
	"makeTable":       "CreateTableRequest",
	"kill":            "KillNodeRequest",
	"pause":           "PauseNodeRequest",
	"corrupt":         "CorruptNodeRequest",
	"beginFault":      "InjectFaultRequest",
	"startMonkey":     "StartChaosMonkeyRequest",
	"recover":         "RecoverCompanyRequest",
	"lead":            "TransferLeadershipRequest",
}

// partNames names the objects that are nested in requests. It has the same keys as parts.
var partNames = map[string]string{
	"if":     "TransactionCondition",
	"do":     "TransactionChange",
	"write":  "TransactionWrite",
	"add":    "TransactionAdd",
	"malloc": "TransactionMalloc",
	"free":   "TransactionFree",
	"put":    "TransactionPut",
	"remove": "TransactionRemove",

	"mallocs": "MallocElement",
	"frees":   "FreeElement",
	"writes":  "WriteElement",
	"reads":   "ReadElement",
	"puts":    "PutElement",
	"gets":    "GetElement",
}

// rawRequests and rawResponses name the schemas of JSON bodies that a route handles as bytes.
var (
	rawRequests  = map[string]string{"putValue": "JSONValue", "putContent": "JSONValue"}
	rawResponses = map[string]string{"getValue": "JSONValue", "openapi": "OpenAPIDescription"}
)

// propertySchemas overrides the schemas of properties, by SCHEMA.PROPERTY. Every property that holds raw JSON must be listed.
var propertySchemas = map[string]object{
	"ByzantineNode.evidence": schemaRef("JSONValue"),
	"JobResult.result":       schemaRef("JSONValue"),
	"RunJobRequest.args":     schemaRef("JSONValue"),
	"TableRow.value":         schemaRef("JSONValue"),
	"TransactionPut.value":   schemaRef("JSONValue"),
	"PutElement.value":       schemaRef("JSONValue"),
	"GetElementResult.value": schemaRef("JSONValue"),

	"CreateTableRequest.type": schemaRef("TableValueType"),
	"Table.types":             arraySchema(schemaRef("TableValueType")),
	"TableDetails.types":      arraySchema(schemaRef("TableValueType")),

	"CreateNamespaceRequest.options": schemaRef("PagerOptions"),
	"Namespace.options":              schemaRef("PagerOptions"),
	"PagerCallList.options":          schemaRef("PagerOptions"),
	"PagerCall.kind":                 {"type": "string", "enum": []string{"read", "watch", "unwatch", "put", "edit", "delete"}},
	"PollPagerRequest.watched":       arraySchema(stringSchema),
	"AnswerPagerRequest.document":    schemaRef("DocumentInput"),
	"PagerConfig.options":            schemaRef("PagerOptions"),

	"DocumentEdit.changes":            arraySchema(schemaRef("DocumentChangeInput")),
	"DocumentToolRequest.changes":     arraySchema(schemaRef("DocumentChangeInput")),
	"DocumentToolRequest.document":    schemaRef("DocumentInput"),
	"DocumentToolRequest.from":        schemaRef("DocumentInput"),
	"DocumentToolRequest.to":          schemaRef("DocumentInput"),
	"DocumentToolRequest.older":       schemaRef("DocumentInput"),
	"DocumentToolRequest.newer":       schemaRef("DocumentInput"),
	"DocumentToolResult.changes":      arraySchema(schemaRef("DocumentChange")),
	"DocumentToolResult.document":     schemaRef("DocumentDraft"),
	"DocumentToolResult.index":        schemaRef("DocumentIndex"),
	"WatchDocumentsRequest.documents": arraySchema(schemaRef("WatchedDocument")),
}
