package web

import (
	"slices"

	"dmalloc/client"
	"dmalloc/internal/core/document"
	"dmalloc/message"
)

// memoryFeature returns the package's routes and their schemas.
func memoryFeature() feature {
	return feature{
		routes: slices.Concat(allocationRoutes(), memoryRoutes()),
		typeNames: map[string]string{
			"message.Allocation":    "Allocation",
			"message.Block":         "Block",
			"web.mallocResult":      "MallocResult",
			"web.allocationPage":    "AllocationPage",
			"web.allocationDetails": "AllocationDetails",
			"web.allocationCompany": "AllocationCompany",
			"web.writeResult":       "WriteResult",
			"web.swapResult":        "CompareAndSwapResult",
			"web.addResult":         "FetchAddResult",
		},
	}
}

// transactionsFeature returns the package's routes and their schemas.
func transactionsFeature() feature {
	return feature{
		routes: transactionRoutes(),
		typeNames: map[string]string{
			"web.transactionResult": "TransactionResult",
			"client.TxResult":       "TransactionChangeResult",
		},
		properties: map[string]object{
			"TransactionPut.value": schemaRef("JSONValue"),
		},
	}
}

// batchesFeature returns the package's routes and their schemas.
func batchesFeature() feature {
	return feature{
		routes: batchRoutes(),
		typeNames: map[string]string{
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
		},
		properties: map[string]object{
			"PutElement.value":       schemaRef("JSONValue"),
			"GetElementResult.value": schemaRef("JSONValue"),
		},
	}
}

// namesFeature returns the package's routes and their schemas.
func namesFeature() feature {
	return feature{
		routes: nameRoutes(),
		typeNames: map[string]string{
			"message.Name": "AllocationName",
			"web.nameList": "AllocationNameList",
		},
	}
}

// snapshotsFeature returns the package's routes and their schemas.
func snapshotsFeature() feature {
	return feature{
		routes: snapshotRoutes(),
		pathParams: map[string]pathParam{
			"{id}": {object{"type": "string"}, "a prefix of a snapshot's id, or last for the most recent snapshot"},
		},
		typeNames: map[string]string{
			"snapshots.Status":   "Snapshot",
			"web.snapshotList":   "SnapshotList",
			"message.Schedule":   "SnapshotSchedule",
			"web.snapshotResult": "CreateSnapshotResult",
			"web.loadedSnapshot": "LoadSnapshotResult",
			"web.restoreResult":  "RestoreSnapshotResult",
		},
	}
}

// leasesFeature returns the package's routes and their schemas.
func leasesFeature() feature {
	return feature{
		routes: leaseRoutes(),
		typeNames: map[string]string{
			"message.Lease":  "Lease",
			"web.leaseList":  "LeaseList",
			"web.syncResult": "SyncResult",
		},
	}
}

// registersFeature returns the package's routes and their schemas.
func registersFeature() feature {
	return feature{
		routes: registerRoutes(),
		typeNames: map[string]string{
			"web.register":            "Register",
			"message.Tag":             "RegisterTag",
			"web.registerWriteResult": "WriteRegisterResult",
			"web.registerPage":        "RegisterPage",
			"web.registerRow":         "RegisterSummary",
			"web.registerPlace":       "RegisterPlacement",
			"health.Liar":             "ByzantineNode",
			"message.Registers":       "RegisterMembership",
			"message.Member":          "RegisterMember",
			"web.moveResult":          "SetRegisterMembersResult",
		},
		properties: map[string]object{
			"ByzantineNode.evidence": schemaRef("JSONValue"),
		},
		schemas: map[string]object{
			"RegisterTag": objectSchema(object{"ts": unsignedSchema, "op": unsignedSchema,
				"writer": withKeyword(stringSchema, "pattern", "^[0-9a-f]{32}$")}, "ts", "writer", "op"),
		},
	}
}

// documentsFeature returns the package's routes and their schemas.
func documentsFeature() feature {
	return feature{
		routes: slices.Concat(documentRoutes(), documentWatchRoutes(), documentToolRoutes(), pagerRoutes()),
		pathParams: map[string]pathParam{
			"{id}":     {object{"type": "string", "minLength": 1, "maxLength": document.MaxID}, "the document's id, which cannot contain /"},
			"{ns}":     {object{"type": "string", "minLength": 1, "maxLength": message.MaxNameLen}, "a namespace, as listed by GET /v1/namespaces"},
			"{handle}": {object{"type": "string"}, "the handle field of the call"},
			"{tool}":   {object{"type": "string", "enum": toolNames()}, "the tool to run"},
		},
		typeNames: map[string]string{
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
			"web.createResult":      "CreateDocumentResult",
			"web.pagerCalls":        "PagerCallList",
			"web.pagerCall":         "PagerCall",
			"web.toolResult":        "DocumentToolResult",
		},
		properties: map[string]object{
			"CreateNamespaceRequest.options":  schemaRef("PagerOptions"),
			"Namespace.options":               schemaRef("PagerOptions"),
			"PagerCallList.options":           schemaRef("PagerOptions"),
			"PagerCall.kind":                  {"type": "string", "enum": []string{"read", "watch", "unwatch", "put", "edit", "delete"}},
			"PollPagerRequest.watched":        arraySchema(stringSchema),
			"AnswerPagerRequest.document":     schemaRef("DocumentInput"),
			"PagerConfig.options":             schemaRef("PagerOptions"),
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
		},
		schemas: documentSchemas(),
	}
}

// tablesFeature returns the package's routes and their schemas.
func tablesFeature() feature {
	return feature{
		routes: slices.Concat(tableRoutes(), transferRoutes()),
		pathParams: map[string]pathParam{
			"{key}": {object{"type": "string", "minLength": 1}, "a key as listed by GET /v1/tables/{name}, such as alice, or op,3 for a key with several columns"},
		},
		typeNames: map[string]string{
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
		},
		properties: map[string]object{
			"TableRow.value":          schemaRef("JSONValue"),
			"CreateTableRequest.type": schemaRef("TableValueType"),
			"Table.types":             arraySchema(schemaRef("TableValueType")),
			"TableDetails.types":      arraySchema(schemaRef("TableValueType")),
		},
		schemas: map[string]object{
			"TableValueType":  {"description": `the type of a table's values, such as "int" or {"balance":"int","note":"text?"}`},
			"KeyRemovedEvent": objectSchema(object{"key": stringSchema, "version": unsignedSchema}, "key", "version"),
			"EmptyEvent":      objectSchema(object{}),
		},
	}
}

// locksFeature returns the package's routes and their schemas.
func locksFeature() feature {
	return feature{
		routes: lockRoutes(),
		pathParams: map[string]pathParam{
			"{lock}": {object{"type": "string", "minLength": 1, "maxLength": client.MaxLockName}, "the lock's name: any text without control characters"},
		},
		typeNames: map[string]string{
			"web.heldLock":     "Lock",
			"web.lockList":     "LockList",
			"web.acquiredLock": "AcquireLockResult",
			"web.lockTerm":     "RenewLockResult",
		},
	}
}

// receiptsFeature returns the package's routes and their schemas.
func receiptsFeature() feature {
	return feature{
		routes: receiptRoutes(),
		pathParams: map[string]pathParam{
			"{receipt}": {object{"type": "string", "pattern": "^[0-9]+-[0-9]+-[0-9]+$"}, "the value of the Receipt header in the response to a change, such as 1-0-17"},
		},
	}
}

// jobsFeature returns the package's routes and their schemas.
func jobsFeature() feature {
	return feature{
		routes: jobRoutes(),
		typeNames: map[string]string{
			"message.Job":       "JobModule",
			"web.jobRow":        "Job",
			"web.jobList":       "JobList",
			"message.JobResult": "JobResult",
		},
		properties: map[string]object{
			"JobResult.result":   schemaRef("JSONValue"),
			"RunJobRequest.args": schemaRef("JSONValue"),
		},
	}
}

// statusFeature returns the package's routes and their schemas.
func statusFeature() feature {
	p := new(broadcaster)
	return feature{
		routes: statusRoutes(p),
		typeNames: map[string]string{
			"control.Node":         "ClusterNode",
			"web.nodeList":         "ClusterNodeList",
			"message.MemoryUse":    "MemoryUsage",
			"health.Report":        "ClusterStatus",
			"health.Cluster":       "ClusterSummary",
			"health.Node":          "NodeStatus",
			"health.Clock":         "ClockOffset",
			"health.Company":       "CompanyStatus",
			"health.Registers":     "RegisterStatus",
			"health.Expiry":        "CertificateExpiry",
			"health.Backup":        "BackupStatus",
			"health.BackupFailure": "BackupFailure",
			"picture.State":        "ClusterView",
			"picture.Node":         "NodeView",
			"picture.Company":      "CompanyView",
			"picture.Owner":        "ReplicaView",
			"picture.Votes":        "ElectionView",
			"picture.Link":         "LinkView",
			"picture.Event":        "TimelineEvent",
			"message.Layout":       "MemoryLayout",
		},
		gauges: map[string]func() float64{"dmalloc_http_picture_viewers": func() float64 { return float64(p.open()) }},
		close:  p.close,
	}
}

// nodesFeature returns the package's routes and their schemas.
func nodesFeature() feature {
	return feature{
		routes: slices.Concat(memberRoutes(), controlRoutes(), faultRoutes(), monkeyRoutes()),
		typeNames: map[string]string{
			"message.Removal":   "RemoveNodeResult",
			"web.stopResult":    "StopNodeResult",
			"web.nodeResult":    "StartNodeResult",
			"admin.Successor":   "LeaderFailover",
			"health.Fault":      "Fault",
			"web.faultList":     "FaultList",
			"web.healedList":    "HealResult",
			"web.corruptResult": "CorruptNodeResult",
			"message.Flip":      "BitFlip",
			"message.Monkey":    "ChaosMonkeyStatus",
		},
		neverDropped: []string{"/v1/faults", "/v1/nodes", "/v1/monkey"}, // users need these responses to end the fault
	}
}

// companiesFeature returns the package's routes and their schemas.
func companiesFeature() feature {
	return feature{
		routes: slices.Concat(companyRoutes(), recoveryRoutes(), masterRoutes(), historyRoutes()),
		typeNames: map[string]string{
			"admin.Company":      "Company",
			"web.companyList":    "CompanyList",
			"admin.Moving":       "ReplicaMove",
			"admin.Recovery":     "RecoverCompanyResult",
			"admin.Survivor":     "SurvivingReplica",
			"web.leaderTransfer": "TransferLeadershipResult",
			"admin.Mastery":      "SetMasterResult",
			"message.Tenure":     "LeaderTerm",
			"web.leaderList":     "LeaderHistory",
		},
	}
}

// pageFeature returns the package's routes and their schemas.
func pageFeature() feature {
	return feature{
		routes: pageRoutes(),
	}
}

// serverFeature returns the routes that describe the server itself, and the schemas that all features share.
func serverFeature() feature {
	return feature{
		routes: slices.Concat(originRoutes(), serverRoutes()),
		typeNames: map[string]string{
			"json.RawMessage":     "JSONValue",
			"message.Addr":        "Address",
			"web.healthCheck":     "HealthCheck",
			"web.UnderReplicated": "UnderReplicatedCompany",
			"web.nodeOrigins":     "OriginList",
			"web.index":           "RouteList",
			"web.indexRow":        "Route",
		},
		schemas: explicitSchemas(),
	}
}

func init() {
	Register(memoryFeature, transactionsFeature, batchesFeature, namesFeature, snapshotsFeature, leasesFeature, registersFeature, documentsFeature, tablesFeature, locksFeature, receiptsFeature, jobsFeature, statusFeature, nodesFeature, companiesFeature, pageFeature)
}
