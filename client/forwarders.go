package client

import "dmalloc/client/internal/rpc"

type leaders struct{ rpc.LeaderCache }
