package web

// Requests that choose leaders, or send a monkey; the fake has nodes 0 and 1.
var goodMasterRequests = []goodRequest{
	{"lead", "POST", "/v1/companies/2/lead", `{"node":1}`, 200, `{"company":2,"node":1}`},
	{"setMaster", "PUT", "/v1/master", `{"node":1}`, 200, `{"node":1,"leads":[0,1],"later":[],"other":[2]}`},
	{"dropMaster", "DELETE", "/v1/master", "", 204, ""},
	{"startMonkey", "POST", "/v1/monkey", "", 201, `{"running":true,"seed":0,"every_ms":0,…"text":"start ","script":[]}`},
	{"startMonkey", "POST", "/v1/monkey", `{"every":"2s","faults":"kill,pause","at":"leaders","seed":7,"for":"1m"}`, 201, `{"running":true,"seed":7,"every_ms":2000,"at":"leaders",…"took_ms":60000,…"text":"start kill,pause","script":[]}`},
	{"monkey", "GET", "/v1/monkey", "", 200, `{"running":false,…}`},
	{"stopMonkey", "DELETE", "/v1/monkey", "", 200, `{"running":false,…"text":"stop ",…}`},
}

var badMasterRequests = []badRequest{
	{"POST", "/v1/companies/x/lead", `{"node":1}`, 400, "invalid_argument", "invalid company id"},
	{"POST", "/v1/companies/2/lead", "", 400, "invalid_argument", ""},
	{"POST", "/v1/companies/2/lead", `{"node":7}`, 404, "no_such_node", "node 7"},
	{"PUT", "/v1/master", `{}`, 400, "invalid_argument", "missing"},
	{"PUT", "/v1/master", `{"node":"one"}`, 400, "invalid_argument", "must be an integer"},
	{"PUT", "/v1/master", `{"node":18446744073709551615}`, 404, "no_such_node", ""},
	{"GET", "/v1/master", "", 405, "method_not_allowed", ""},
	{"POST", "/v1/monkey", `{"every":2}`, 400, "invalid_argument", "a string"},
	{"POST", "/v1/monkey", `{"every":"soon"}`, 400, "invalid_argument", "soon"},
	{"POST", "/v1/monkey", `{"seed":"x"}`, 400, "invalid_argument", "must be an integer"},
	{"POST", "/v1/monkey", `{"at":"everybody"}`, 400, "invalid_argument", "everybody"},
	{"PUT", "/v1/monkey", "", 405, "method_not_allowed", ""},
}
