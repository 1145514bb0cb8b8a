package status

import "dmalloc/internal/server/web"

// Feature returns the package's routes and their schemas.
func Feature() web.Feature {
	p := new(broadcasters)
	return web.Feature{
		Routes: statusRoutes(p),
		TypeNames: map[string]string{
			"control.Node":         "ClusterNode",
			"status.nodeList":      "ClusterNodeList",
			"message.MemoryUse":    "MemoryUsage",
			"health.Report":        "ClusterStatus",
			"health.Domain":        "FailureDomain",
			"health.Cluster":       "ClusterSummary",
			"health.Node":          "NodeStatus",
			"health.Clock":         "ClockOffset",
			"health.Company":       "CompanyStatus",
			"health.Repair":        "Repair",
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
			"message.Bar":          "MemoryBar",
			"message.Segment":      "MemorySegment",
		},
		Gauges: map[string]func() float64{
			"dmalloc_http_picture_viewers": func() float64 { return float64(p.cluster.open() + p.node.open()) },
		},
		Close: func() {
			p.cluster.close()
			p.node.close()
		},
	}
}
