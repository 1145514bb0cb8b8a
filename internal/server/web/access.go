package web

import (
	"dmalloc/certs"
	"dmalloc/message"
)

// routeAccess lists the routes, by name, under the role that they need (WEB13). Routes that need no token are open to every
// role. message.Spec has the same for the message port.
var routeAccess = byName(map[message.Access][]string{
	message.ReadOnly: {
		"listAllocations", "getAllocation", "read", "listNames", "listLeases", "listLocks", "getLock",
		"readRegister", "storedRegister", "listRegisters", "registerPlace", "registerMembers",
		"listNamespaces", "listDocuments", "getDocument", "watchDocument", "watchDocuments", "documentTool", "origins",
		"readBatch", "getBatch",
		"listTables", "listKeys", "getValue", "exportTable", "receipt", "keys", "listJobs",
		"listSnapshots", "getSnapshot", "readSnapshot", "saveSnapshot",
		"listNodes", "clusterStatus", "picture", "watchPicture", "listCompanies", "listLeaders", "graph", "listFaults", "monkey",
		"index", "openapi", "metrics", "status", "readyz",
	},
	message.ReadWrite: {
		"acquireLock", "renewLock", "releaseLock",
		"malloc", "free", "write", "compareAndSwap", "fetchAdd", "transact", "setName", "dropName", "lease", "release", "sync",
		"mallocBatch", "freeBatch", "writeBatch", "putBatch",
		"writeRegister",
		"makeNamespace", "dropNamespace", "postDocument", "putDocument", "patchDocument", "dropDocument",
		"pollPager", "answerPager", "pushDocument", "evictDocument",
		"makeTable", "dropTable", "putContent", "putValue", "importTable", "removeKey", "removePrefix",
		"runJob", "addJob", "dropJob",
	},
	message.Admin: {
		"snap", "scheduleSnapshots", "dropSnapshot", "loadSnapshot", "restoreSnapshot",
		"addNode", "removeNode", "lead", "setMaster", "dropMaster", "recover", "spreadRegisters",
		"kill", "revive", "pause", "resume", "corrupt", "beginFault", "heal", "healAll", "startMonkey", "stopMonkey",
	},
})

func byName(lists map[message.Access][]string) map[string]message.Access {
	all := map[string]message.Access{}
	for access, names := range lists {
		for _, name := range names {
			all[name] = max(all[name], access)
		}
	}
	return all
}

// access returns the role that the route needs.
func (rt *route) access() message.Access {
	if !rt.needsToken() {
		return message.ReadOnly
	}
	if access, ok := routeAccess[rt.name]; ok {
		return access
	}
	return message.Admin
}

// authorize refuses a request that the caller's scopes or role do not permit.
func (c *call) authorize() error {
	if err := c.holder.may(c.route, c.vars); err != nil {
		return err
	}
	if need := c.route.access(); need > message.ReadOnly {
		return c.requires(need, c.route.label())
	}
	return nil
}

// requires refuses a caller unless both its token and its certificate have a role.
func (c *call) requires(need message.Access, what string) error {
	if err := c.holder.access.Permit(need, "token", what); err != nil {
		return err
	}
	if c.r.TLS == nil || len(c.r.TLS.PeerCertificates) == 0 {
		return nil
	}
	return certs.AccessOf(c.r.TLS.PeerCertificates[0]).Permit(need, "certificate", what)
}
