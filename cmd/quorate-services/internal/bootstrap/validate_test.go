package bootstrap

import (
	"strings"
	"testing"
)

// checkVerdict checks that err contains want, or is nil if want is empty.
func checkVerdict(t *testing.T, input string, err error, want string) {
	t.Helper()
	if want == "" && err != nil {
		t.Errorf("%q was rejected, want it accepted: %v", input, err)
	}
	if want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
		t.Errorf("the error for %q is %v, want one that contains %q", input, err, want)
	}
}

func TestValidateTemplate(t *testing.T) {
	running := existingCluster{
		name:     "nodes",
		members:  []string{"10.0.0.1:7960", "10.0.0.2:7960"},
		keyFiles: map[string][]byte{"tls.pem": nil},
	}
	for _, tt := range []struct {
		keys     string
		existing existingCluster
		want     string
	}{
		{"lease: 1s", running, ""},
		{"vips: {web: {addresses: [192.0.2.1/24], interface: absent0}}", existingCluster{}, ""},
		{"peers:\n- '[fd00::1]:7960'\n- '[fd00::2]:7960'\n- '[fd00::3]:7960'", existingCluster{}, ""},
		{"tls: {ca: /key/tls.pem, cert: /key/tls.pem, key: /var/lib/quorate/key.pem}", running, ""},
		{"vips: {web: {adresses: [10.0.0.200/24]}}", existingCluster{}, "adresses"},
		{"vips: {web: {addresses: [10.0.0.200/24], checks: [absent]}}", running, "absent"},
		{"vips: {web: {addresses: [10.0.0.2/24]}}", running, "the node at 10.0.0.2"},
		{"lease: 1s\nrenew: 900ms", running, "renew"},
		{"peers: [10.0.0.1, 10.0.0.2, 10.0.0.3]", running, "PORT"},
		{"peers: ['fd00:1::1', 'fd00:1::2', 'fd00:1::3']", existingCluster{}, "PORT"},
		{"peers: [10.0.0.1:7960, 10.0.0.2:7960, 10.0.0.3]", existingCluster{}, "PORT"},
		{"lease: 1s", existingCluster{needsPeers: true}, "peers"},
		{"peers: [10.0.0.300:7960]", running, "10.0.0.300"},
		{"second_network: 10.1.0.0/24", running, ""},
		{"second_network: 192.0.2.0/24", existingCluster{}, ""},
		{"second_network: fd00::/64", existingCluster{}, ""},
		{"second_network: 10.0.0.0/24", running, "not a second network"},
		{"role: witness", running, "role"},
		{"election: vrrp", running, "election"},
		{"tls: {ca: /key/tls.pem, cert: /key/absent.pem, key: /key/tls.pem}", running, "absent.pem"},
		{"lease: 1s", existingCluster{name: "other"}, `set it to "other"`},
	} {
		template := "cluster: nodes\nkey_file: /key/cluster.key\n" + tt.keys + "\n"
		if !strings.HasPrefix(tt.keys, "vips:") {
			template += "vips: {}\n"
		}
		checkVerdict(t, tt.keys, validateTemplate([]byte(template), tt.existing), tt.want)
	}
}
