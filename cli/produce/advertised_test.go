package produce

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestOnlyBrokersThatAllCloseConnectionsEndTheCommand(t *testing.T) {
	for closing, wantsError := range []bool{false, false, true} {
		synctest.Test(t, func(t *testing.T) {
			var network kfake.VirtualNetwork
			c, err := kfake.NewCluster(kfake.Ports(9092), kfake.ListenFn(network.Listen))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			c.ControlKey(int16(kmsg.Metadata), func(r kmsg.Request) (kmsg.Response, error, bool) {
				c.KeepControl()
				response := r.ResponseKind().(*kmsg.MetadataResponse)
				response.Brokers = []kmsg.MetadataResponseBroker{{NodeID: 1, Host: "localhost", Port: 9092}, {NodeID: 2, Host: "localhost", Port: 9092}}
				for i := range closing {
					response.Brokers[i].Port = 9093
				}
				return response, nil, true
			})
			secured, err := network.Listen("tcp", "localhost:9093")
			if err != nil {
				t.Fatal(err)
			}
			defer secured.Close()
			go func() {
				for {
					conn, err := secured.Accept()
					if err != nil {
						return
					}
					_, _ = conn.Read(make([]byte, 1000)) // it is closed either way
					conn.Close()
				}
			}()
			cl, err := kgo.NewClient(kgo.SeedBrokers("localhost:9092"), kgo.Dialer(network.DialContext), kgo.DisableClientMetrics())
			if err == nil {
				defer cl.Close()
				err = cl.Ping(t.Context())
			}
			if err != nil {
				t.Fatal(err)
			}
			if err := checkAdvertised(t.Context(), cl); (err != nil) != wantsError {
				t.Errorf("%d of 2 brokers close connections: %v", closing, err)
			}
		})
	}
}
