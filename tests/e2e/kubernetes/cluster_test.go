package kubernetes

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/testbin"
)

// A kube is Kubernetes without kubelets on the three nodes of a quorate cluster: a real API server
// and kube-proxy. Pods are programs in the network of their node.
type kube struct {
	*lab.Cluster
	t       *testing.T
	api     *lab.Host
	server  *lab.Process
	bin     string // the folder with Kubernetes' programs
	program string // quorate-services
	client  *http.Client
	beside  map[*lab.Node]*lab.Process // its quorate-services
}

const (
	address = "https://10.0.0.110:6443"
	pool    = "10.0.0.201-10.0.0.249"
)

func start(t *testing.T, bin string) *kube {
	t.Helper()
	must.Get(lab.CleanUpStale())(t)
	binary, err := testbin.Build(buildDir)
	must.Do(t, err)
	k := &kube{
		t:       t,
		bin:     bin,
		program: filepath.Join(buildDir, "quorate-services"),
		beside:  map[*lab.Node]*lab.Process{},
	}
	build := exec.Command("go", "build", "-trimpath", "-o", k.program, ".")
	build.Dir = "../../../cmd/quorate-services"
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	l, err := lab.New(lab.Options{})
	must.Do(t, err)
	t.Cleanup(func() { must.Do(t, l.Close()) })
	k.Cluster, err = lab.StartCluster(t.Context(), l, lab.ClusterOptions{Binary: binary})
	must.Do(t, err)
	k.api, err = l.AddHost("api", 110)
	must.Do(t, err)
	k.client = &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, // the server makes its certificate itself
		DialContext: func(_ context.Context, network, at string) (conn net.Conn, err error) {
			doErr := k.api.Do(func() error { conn, err = net.DialTimeout(network, at, time.Second); return err })
			return conn, doErr
		}}}
	k.startServer()
	for i, n := range k.Nodes {
		k.post("/api/v1/nodes", object{"metadata": object{"name": n.Name}})
		k.send("PATCH", "/api/v1/nodes/"+n.Name+"/status", object{
			"status": object{"addresses": []object{{"type": "InternalIP", "address": fmt.Sprintf("10.0.0.%d", i+1)}}},
		})
		must.Do(t, n.Host.Do(func() error { return os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0) }))
		k.run(n.Host, "proxy", bin+"/kube-proxy", "--kubeconfig="+k.config("system:kube-proxy"),
			"--proxy-mode=nftables", "--hostname-override="+n.Name,
			"--cluster-cidr=10.244.0.0/16", "--conntrack-max-per-core=0", "--conntrack-min=0",
			"--conntrack-tcp-timeout-established=0",
			"--conntrack-tcp-timeout-close-wait=0", "--conntrack-udp-timeout=0", "--conntrack-udp-timeout-stream=0")
		k.play(n.Host, "pod", n.Name)
		k.startBeside(n)
	}
	return k
}

func (k *kube) run(h *lab.Host, name string, args ...string) *lab.Process {
	k.t.Helper()
	p, err := h.Start(lab.Command{Name: name, Args: args, Nice: 5})
	must.Do(k.t, err)
	return p
}

func (k *kube) startBeside(n *lab.Node) {
	k.beside[n] = k.run(n.Host, "services", k.program, "--socket", n.Socket, "--kubeconfig", k.config(account),
		"--pool", pool, "--pool", "other=10.0.0.251-10.0.0.252")
}

// account is whom deploy/kubernetes/services lets write.
const account = "system:serviceaccount:quorate:quorate-services"

func (k *kube) startServer() {
	k.t.Helper()
	dir := k.Lab.Dir()
	k.run(k.api, "etcd", "etcd", "--data-dir", dir+"/etcd", "--listen-client-urls=http://127.0.0.1:2379",
		"--advertise-client-urls=http://127.0.0.1:2379",
		"--listen-peer-urls=http://127.0.0.1:2380", "--unsafe-no-fsync")
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	must.Do(k.t, err)
	must.Do(k.t, os.WriteFile(dir+"/accounts.key", pem.EncodeToMemory(&pem.Block{
		Type:  "RSA PRIVATE KEY",
		Bytes: x509.MarshalPKCS1PrivateKey(key),
	}), 0o600))
	must.Do(k.t, os.WriteFile(dir+"/tokens",
		[]byte("admin,admin,1,\"system:masters\"\nsystem:kube-proxy,system:kube-proxy,2\n"+account+","+account+",3\n"),
		0o600))
	k.serve()
	k.until("the API server is ready", func() bool { _, err := k.ask("GET", "/readyz", nil); return err == nil })
	k.post("/api/v1/namespaces", object{"metadata": object{"name": "quorate"}})
	for _, file := range []string{"services/access.yaml", "metallb/definitions.yaml"} {
		text, err := os.ReadFile("../../../deploy/kubernetes/" + file)
		must.Do(k.t, err)
		for _, part := range strings.Split(string(text), "\n---\n") {
			var o object
			must.Do(k.t, yaml.Unmarshal([]byte(part), &o))
			kind := strings.ToLower(o["kind"].(string)) + "s"
			switch kind {
			case "serviceaccounts": // it is a token here
			case "namespaces":
				k.post("/api/v1/"+kind, o)
			case "roles", "rolebindings":
				k.post("/apis/rbac.authorization.k8s.io/v1/namespaces/quorate/"+kind, o)
			default:
				k.post("/apis/"+o["apiVersion"].(string)+"/"+kind, o)
			}
		}
	}
}

func (k *kube) serve() {
	dir := k.Lab.Dir()
	k.server = k.run(k.api, "apiserver", k.bin+"/kube-apiserver", "--etcd-servers=http://127.0.0.1:2379",
		"--service-cluster-ip-range=10.96.0.0/16",
		"--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file="+dir+"/accounts.key",
		"--service-account-signing-key-file="+dir+"/accounts.key",
		"--token-auth-file="+dir+"/tokens", "--authorization-mode=RBAC", "--cert-dir="+dir+"/certificates",
		"--secure-port=6443", "--bind-address=10.0.0.110",
		"--advertise-address=10.0.0.110", "--disable-admission-plugins=ServiceAccount", "--profiling=false")
}

func (k *kube) config(user string) string {
	k.t.Helper()
	path := filepath.Join(k.Lab.Dir(), strings.ReplaceAll(user, ":", "-")+".kubeconfig")
	must.Do(k.t, os.WriteFile(path, []byte(fmt.Sprintf(`apiVersion: v1
kind: Config
clusters: [{name: k, cluster: {server: "%s", insecure-skip-tls-verify: true}}]
users: [{name: u, user: {token: "%s"}}]
contexts: [{name: c, context: {cluster: k, user: u}}]
current-context: c
`, address, user)), 0o600))
	return path
}

type object = map[string]any

func (k *kube) ask(method, path string, body any) (object, error) {
	b, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(k.t.Context(), method, address+path, bytes.NewReader(b))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer admin")
	req.Header.Set("Content-Type", "application/json")
	if method == "PATCH" {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := k.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode/100 != 2 {
		return nil, fmt.Errorf("%s %s: %s %.500s %v", method, path, resp.Status, text, err)
	}
	var out object
	_ = json.Unmarshal(text, &out) // /readyz answers in words
	return out, nil
}

func (k *kube) send(method, path string, body any) object {
	k.t.Helper()
	out, err := k.ask(method, path, body)
	must.Do(k.t, err)
	return out
}

func (k *kube) post(path string, body any) { k.t.Helper(); k.send("POST", path, body) }

func (k *kube) until(what string, is func() bool) time.Duration {
	k.t.Helper()
	begun := time.Now()
	for !is() {
		if time.Since(begun) > eventually.Slack {
			k.t.Fatalf("it does not come about that %s", what)
		}
		time.Sleep(10 * time.Millisecond)
	}
	return time.Since(begun)
}

const (
	services  = "/api/v1/namespaces/default/services"
	endpoints = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"
)

// service makes a Service with a pod on each node that is named.
func (k *kube) service(name string, change func(meta, spec object), pods ...string) {
	k.t.Helper()
	meta := object{"name": name, "annotations": object{}}
	spec := object{
		"type":              "LoadBalancer",
		"loadBalancerClass": "quorate/vip",
		"ports":             []object{{"name": "http", "port": 80, "targetPort": 8080}},
	}
	if change != nil {
		change(meta, spec)
	}
	k.until("Service "+name+" is made", func() bool { // a server that has just started says for a moment that it has no address for one
		_, err := k.ask("POST", services, object{"metadata": meta, "spec": spec})
		return err == nil || strings.Contains(err.Error(), "AlreadyExists")
	})
	k.post(endpoints, k.pods(name, pods...))
}

func (k *kube) pods(name string, ready ...string) object {
	all := []object{}
	for _, n := range k.Nodes {
		is := strings.Contains(" "+strings.Join(ready, " ")+" ", " "+n.Name+" ")
		all = append(all, object{
			"addresses":  []string{n.Host.IPv4.String()},
			"nodeName":   n.Name,
			"conditions": object{"ready": is, "serving": is, "terminating": false},
		})
	}
	return object{
		"metadata":    object{"name": name + "-1", "labels": object{"kubernetes.io/service-name": name}},
		"addressType": "IPv4",
		"ports": []object{
			{"name": "http", "port": 8080, "protocol": "TCP"},
			{"name": "echo", "port": lab.EchoPort, "protocol": "TCP"},
		},
		"endpoints": all,
	}
}

// addressOf returns the address in a Service's status, or none.
func (k *kube) addressOf(name string) (a netip.Addr) {
	got, err := k.ask("GET", services+"/"+name, nil)
	if err != nil {
		return a
	}
	var s struct {
		Status struct {
			LoadBalancer struct{ Ingress []struct{ IP, IPMode string } }
		}
	}
	b, _ := json.Marshal(got)
	must.Do(k.t, json.Unmarshal(b, &s))
	for _, in := range s.Status.LoadBalancer.Ingress {
		if in.IPMode != "VIP" {
			k.t.Errorf("%s has ipMode %s", name, in.IPMode)
		}
		a, _ = netip.ParseAddr(in.IP)
	}
	return a
}

// given waits until a Service has an address.
func (k *kube) given(name string) netip.Addr {
	k.t.Helper()
	k.until(name+" has an address", func() bool { return k.addressOf(name).IsValid() })
	return k.addressOf(name)
}
