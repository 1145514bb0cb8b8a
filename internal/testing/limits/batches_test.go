package limits

import "fmt"

func batchLimits() area {
	const batches = "internal/server/web/batches "
	return area{name: "batches over HTTP", setup: []string{"m 5MiB as large"}, limits: []limit{
		{what: "elements per request", source: "internal/server/web/internal/input MaxBatchElements", beyond: tooLarge, try: func(u *user, n int) refusal {
			return u.http("POST", "/v1/batch/read?timeout=30s", `{"reads":[`+listOf(`{"address":"large+#","size":1}`, ",", n)+`]}`)
		}},
		{what: "different names per request", source: batches + "maxBatchNames", beyond: tooLarge, try: func(u *user, n int) refusal {
			return u.http("POST", "/v1/batch/read?timeout=30s", `{"reads":[`+listOf(`{"address":"name#","size":1}`, ",", n)+`]}`)
		}},
		{what: "body size", source: batches + "maxBatchBody", unit: inBytes, beyond: tooLarge, try: func(u *user, n int) refusal {
			return u.http("POST", "/v1/batch/malloc?timeout=30s", padded(`{"mallocs":[]}`, n))
		}},
		{what: "total size of the memory or the table values that one request reads", source: batches + "maxBatchRead", unit: inBytes, beyond: tooLarge, try: func(u *user, n int) refusal {
			return u.http("POST", "/v1/batch/read?timeout=30s", fmt.Sprintf(`{"reads":[{"address":"large","size":1},{"address":"large","size":%d}]}`, n-1))
		}},
	}}
}
