package health

import "github.com/barnabas-mq/barnabas/server/admin"

// OverloadedDisks has a reason for each log directory that cannot keep up with its writes.
func (hm *Monitor) OverloadedDisks() (why []admin.Reason) {
	remedy := "Add log directories or brokers, use faster disks, or limit producers with a quota"
	if hm.Config.Log.FlushOnAck {
		remedy += ". flush.on.ack=false writes half as much and waits for no sync, as Kafka does, " +
			"but loses acknowledged records if all in-sync replicas lose power"
	}
	for _, d := range hm.DiskInfo() {
		if d.Overloaded && d.Lost == nil {
			why = append(why, admin.Reason{Name: "overloaded disk",
				Detail: d.Dir + " cannot keep up: most of the time, writes wait for it longer than 100 ms. " + remedy})
		}
	}
	return why
}
