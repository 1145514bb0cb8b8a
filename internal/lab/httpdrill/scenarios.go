package httpdrill

import (
	"time"

	"dmalloc/message"
)

// Routes that change something, as the API description names them.
const (
	routeMalloc        = "POST /v1/malloc"
	routeMakeBlock     = "PUT /v1/allocations/{addr}"
	routeFree          = "DELETE /v1/allocations/{addr}"
	routeWrite         = "PUT /v1/memory/{addr}"
	routeSwap          = "POST /v1/memory/{addr}/cas"
	routeAdd           = "POST /v1/memory/{addr}/add"
	routeTransact      = "POST /v1/transactions"
	routeMallocBatch   = "POST /v1/batch/malloc"
	routeFreeBatch     = "POST /v1/batch/free"
	routeWriteBatch    = "POST /v1/batch/write"
	routePutBatch      = "POST /v1/batch/put"
	routeSetName       = "PUT /v1/names/{name}"
	routeDropName      = "DELETE /v1/names/{name}"
	routeMakeTable     = "PUT /v1/tables/{name}"
	routeDropTable     = "DELETE /v1/tables/{name}"
	routePutContent    = "POST /v1/tables/{name}"
	routePutValue      = "PUT /v1/tables/{name}/{key}"
	routeRemoveKey     = "DELETE /v1/tables/{name}/{key}"
	routeRemovePrefix  = "POST /v1/tables/{name}/remove"
	routeIncrement     = "POST /v1/tables/{name}/{key}/increment"
	routeExpire        = "PUT /v1/tables/{name}/{key}/ttl"
	routePersist       = "DELETE /v1/tables/{name}/{key}/ttl"
	routeImport        = "POST /v1/import/{name}"
	routeAcquireLock   = "POST /v1/locks/{lock}"
	routeRenewLock     = "PUT /v1/locks/{lock}"
	routeReleaseLock   = "DELETE /v1/locks/{lock}"
	routeMakeNamespace = "PUT /v1/namespaces/{ns}"
	routeDropNamespace = "DELETE /v1/namespaces/{ns}"
	routePostDocument  = "POST /v1/documents/{ns}"
	routePutDocument   = "PUT /v1/documents/{ns}/{id}"
	routePatchDocument = "PATCH /v1/documents/{ns}/{id}"
	routeDropDocument  = "DELETE /v1/documents/{ns}/{id}"
	routeLease         = "POST /v1/leases"
	routeRelease       = "DELETE /v1/leases/{addr}"
	routeSync          = "POST /v1/sync"
	routeWriteRegister = "POST /write"
	routeAddJob        = "PUT /v1/jobs/{name}"
	routeRunJob        = "POST /v1/jobs"
	routeDropJob       = "DELETE /v1/jobs/{name}"
	routeSnap          = "POST /v1/snapshots"
	routeLoadSnapshot  = "POST /v1/snapshots/file"
	routeDropSnapshot  = "DELETE /v1/snapshots/{id}"
)

// scenario is a sequence of requests with its checks. A cluster gets only the scenarios whose guarantees its format offers.
type scenario struct {
	name   string
	steps  func(*session)
	format int           // the oldest cluster format that it runs on
	every  time.Duration // an expensive scenario starts at most this often, over all clients
	routes []string      // that it is responsible for
}

const leaseScenario = "leases"

func scenarios() []scenario {
	return []scenario{
		{"memory", memory, 0, 0, []string{routeMalloc, routeFree, routeWrite, routeSwap, routeAdd}},
		{"name conflict", nameConflict, message.DedupFormat, 0, []string{routeMakeBlock}},
		{"transfers", transfers, message.DedupFormat, 0, []string{routeTransact}},
		{"table", table, message.DedupFormat, 0, []string{routeMakeTable, routeDropTable, routePutValue, routeRemoveKey, routeRemovePrefix}},
		{"documents", documents, message.DedupFormat, 0, []string{routeMakeNamespace, routeDropNamespace, routePostDocument, routePutDocument, routeDropDocument}},
		{"memory batches", memoryBatches, message.DedupFormat, 0, []string{routeMallocBatch, routeFreeBatch, routeWriteBatch}},
		{"table batches", tableBatches, message.DedupFormat, 0, []string{routePutBatch}},
		{"name lifetime", nameLifetime, message.DedupFormat, 0, nil},
		{"listing", listing, message.DedupFormat, 0, nil},
		{"locks", locks, message.DedupFormat, 0, []string{routeAcquireLock, routeRenewLock, routeReleaseLock}},
		{"durability", durability, message.DedupFormat, 0, nil},
		{"registers", registers, 0, 0, []string{routeWriteRegister}},
		{"renaming", renaming, message.DedupFormat, 0, []string{routeSetName, routeDropName}},
		{"expiry", expiry, message.DedupFormat, 0, nil},
		{"watching", watching, message.DedupFormat, 0, nil},
		{"counter", counter, message.DedupFormat, 0, nil},
		{"increments", increments, message.UpdateFormat, 0, []string{routeIncrement, routeExpire, routePersist}},
		{leaseScenario, leases, 0, 0, []string{routeLease, routeRelease, routeSync}},
		{"content", content, message.DedupFormat, 0, []string{routePutContent}},
		{"import", importing, message.DedupFormat, 0, []string{routeImport}},
		{"busy document", busyDocument, message.DedupFormat, 15 * time.Second, []string{routePatchDocument}},
		{"jobs", jobs, message.DedupFormat, 15 * time.Second, []string{routeAddJob, routeRunJob, routeDropJob}},
		{"snapshots", snapshots, message.DedupFormat, 45 * time.Second, []string{routeSnap, routeLoadSnapshot, routeDropSnapshot}},
	}
}

// Routes lists the routes that the scenarios use to change something, on a cluster of the latest format.
func Routes() (all []string) {
	for _, s := range scenarios() {
		all = append(all, s.routes...)
	}
	return all
}
