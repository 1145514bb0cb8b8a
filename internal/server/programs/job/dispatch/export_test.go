package dispatch

import (
	"dmalloc/client"
	"dmalloc/internal/server/programs/job"
)

// DataOf returns the data of a job that only reads.
func DataOf(h *client.Heap) job.Data { return &jobData{heap: h} }
