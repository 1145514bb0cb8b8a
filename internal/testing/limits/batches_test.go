package limits

import "fmt"

func batchLimits() area {
	const web = "internal/server/web "
	return area{name: "batches over HTTP", setup: []string{"m 5MiB as large"}, limits: []limit{
		{what: "elements per request", source: web + "maxBatchElements", beyond: tooLarge, try: func(u *user, n int) refusal {
			return u.http("POST", "/v1/batch/read?timeout=30s", `{"reads":[`+listOf(`{"address":"large+#","size":1}`, ",", n)+`]}`)
		}},
		{what: "different names per request", source: web + "maxBatchNames", beyond: tooLarge, try: func(u *user, n int) refusal {
			return u.http("POST", "/v1/batch/read?timeout=30s", `{"reads":[`+listOf(`{"address":"name#","size":1}`, ",", n)+`]}`)
		}},
		{what: "body size", source: web + "maxBatchBody", unit: inBytes, beyond: tooLarge, try: func(u *user, n int) refusal {
			return u.http("POST", "/v1/batch/malloc?timeout=30s", padded(`{"mallocs":[]}`, n))
		}},
		{what: "total size of the memory or the table values that one request reads", source: web + "maxBatchRead", unit: inBytes, beyond: tooLarge, try: func(u *user, n int) refusal {
			return u.http("POST", "/v1/batch/read?timeout=30s", fmt.Sprintf(`{"reads":[{"address":"large","size":1},{"address":"large","size":%d}]}`, n-1))
		}},
	}}
}
