package migrate

import (
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
)

func TestClientPortsTellWhichAreNotAdvertised(t *testing.T) {
	all, unadvertised := clientPorts(config.Config{
		Listeners:  []config.Listener{{Name: "LOCAL", Host: "a", Port: 9093}, {Name: "SASL_SSL", Host: "a", Port: 9092}},
		Advertised: []config.Listener{{Name: "SASL_SSL", Host: "proxy", Port: 443}},
	})
	if want := []string{"a:9093", "a:9092"}; !slices.Equal(all, want) {
		t.Errorf("the ports are %v, want %v", all, want)
	}
	if want := []string{"a:9093"}; !slices.Equal(unadvertised, want) {
		t.Errorf("the unadvertised ports are %v, want %v", unadvertised, want)
	}
}
