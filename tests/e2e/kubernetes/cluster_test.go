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

// A kubeCluster is Kubernetes without kubelets on the three nodes of a quorate cluster. It has a
// real API server and kube-proxy. Pods are processes in the network namespace of their node.
type kubeCluster struct {
	*lab.Cluster
	t           *testing.T
	api         *lab.Host
	server      *lab.Process
	bin         string // the directory with the Kubernetes programs
	program     string // quorate-services
	client      *http.Client
	controllers map[*lab.Node]*lab.Process // the quorate-services process of each node
	proxies     map[*lab.Node]*lab.Process // kube-proxy
}

const (
	apiURL = "https://10.0.0.110:6443"
	pool   = "10.0.0.201-10.0.0.249"
)

func startKubeCluster(t *testing.T, bin string) *kubeCluster {
	t.Helper()
	return startKubeClusterInMode(t, bin, "nftables")
}

// startKubeClusterInMode is like startKubeCluster, with the given mode of kube-proxy.
func startKubeClusterInMode(t *testing.T, bin, proxyMode string) *kubeCluster {
	t.Helper()
	must.Get(lab.CleanUpStale())(t)
	binary, err := testbin.Build(buildDir)
	must.Do(t, err)
	k := &kubeCluster{
		t:           t,
		bin:         bin,
		program:     filepath.Join(buildDir, "quorate-services"),
		controllers: map[*lab.Node]*lab.Process{},
		proxies:     map[*lab.Node]*lab.Process{},
	}
	build := exec.Command("go", "build", "-trimpath", "-o", k.program, ".")
	build.Dir = "../../../cmd/quorate-services"
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build quorate-services: %v\n%s", err, out)
	}
	l, err := lab.New(lab.Options{})
	must.Do(t, err)
	t.Cleanup(func() { must.Do(t, l.Close()) })
	k.Cluster, err = lab.StartCluster(t.Context(), l, lab.ClusterOptions{Binary: binary})
	must.Do(t, err)
	k.api, err = l.AddHost("api", 110)
	must.Do(t, err)
	k.client = &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, // the server's certificate is self-signed
		DialContext: func(_ context.Context, network, at string) (conn net.Conn, err error) {
			doErr := k.api.Do(func() error { conn, err = net.DialTimeout(network, at, time.Second); return err })
			return conn, doErr
		}}}
	k.startControlPlane()
	for i, n := range k.Nodes {
		k.post("/api/v1/nodes", object{"metadata": object{"name": n.Name}})
		k.send("PATCH", "/api/v1/nodes/"+n.Name+"/status", object{
			"status": object{"addresses": []object{{"type": "InternalIP", "address": fmt.Sprintf("10.0.0.%d", i+1)}}},
		})
		must.Do(t, n.Host.Do(func() error { return os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0) }))
		k.proxies[n] = k.run(n.Host, "proxy", bin+"/kube-proxy", "--kubeconfig="+k.kubeconfig("system:kube-proxy"),
			"--proxy-mode="+proxyMode, "--hostname-override="+n.Name, "--nodeport-addresses=0.0.0.0/0",
			"--cluster-cidr=10.244.0.0/16", "--conntrack-max-per-core=0", "--conntrack-min=0",
			"--conntrack-tcp-timeout-established=0",
			"--conntrack-tcp-timeout-close-wait=0", "--conntrack-udp-timeout=0", "--conntrack-udp-timeout-stream=0")
		k.startRole(n.Host, "pod", n.Name)
		k.startController(n)
	}
	return k
}

func (k *kubeCluster) run(h *lab.Host, name string, args ...string) *lab.Process {
	k.t.Helper()
	p, err := h.Start(lab.Command{Name: name, Args: args, Nice: 5})
	must.Do(k.t, err)
	return p
}

func (k *kubeCluster) startController(n *lab.Node, flags ...string) {
	args := []string{k.program, "--socket", n.Socket,
		"--kubeconfig", k.kubeconfig(serviceAccount), "--pool", pool, "--pool", "other=10.0.0.251-10.0.0.252"}
	k.controllers[n] = k.run(n.Host, "services", append(args, flags...)...)
}

// serviceAccount is the user to which deploy/kubernetes/services grants write access.
const serviceAccount = "system:serviceaccount:quorate:quorate-services"

func (k *kubeCluster) startControlPlane() {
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
	tokens := "admin,admin,1,\"system:masters\"\nsystem:kube-proxy,system:kube-proxy,2\n" +
		serviceAccount + "," + serviceAccount + ",3\n"
	must.Do(k.t, os.WriteFile(dir+"/tokens", []byte(tokens), 0o600))
	k.runAPIServer()
	k.until("the API server is ready", func() bool { _, err := k.request("GET", "/readyz", nil); return err == nil })
	k.post("/api/v1/namespaces", object{"metadata": object{"name": "quorate"}})
	for _, file := range []string{"services/access.yaml", "metallb/definitions.yaml"} {
		text, err := os.ReadFile("../../../deploy/kubernetes/" + file)
		must.Do(k.t, err)
		for part := range strings.SplitSeq(string(text), "\n---\n") {
			var o object
			must.Do(k.t, yaml.Unmarshal([]byte(part), &o))
			kind := strings.ToLower(o["kind"].(string)) + "s"
			switch kind {
			case "serviceaccounts": // replaced by a static token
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

func (k *kubeCluster) runAPIServer() {
	dir := k.Lab.Dir()
	k.server = k.run(k.api, "apiserver", k.bin+"/kube-apiserver", "--etcd-servers=http://127.0.0.1:2379",
		"--service-cluster-ip-range=10.96.0.0/16",
		"--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file="+dir+"/accounts.key",
		"--service-account-signing-key-file="+dir+"/accounts.key",
		"--token-auth-file="+dir+"/tokens", "--authorization-mode=RBAC", "--cert-dir="+dir+"/certificates",
		"--secure-port=6443", "--bind-address=10.0.0.110",
		"--advertise-address=10.0.0.110", "--disable-admission-plugins=ServiceAccount", "--profiling=false")
}

func (k *kubeCluster) kubeconfig(user string) string {
	k.t.Helper()
	path := filepath.Join(k.Lab.Dir(), strings.ReplaceAll(user, ":", "-")+".kubeconfig")
	must.Do(k.t, os.WriteFile(path, []byte(fmt.Sprintf(`apiVersion: v1
kind: Config
clusters: [{name: k, cluster: {server: "%s", insecure-skip-tls-verify: true}}]
users: [{name: u, user: {token: "%s"}}]
contexts: [{name: c, context: {cluster: k, user: u}}]
current-context: c
`, apiURL, user)), 0o600))
	return path
}

type object = map[string]any

func (k *kubeCluster) request(method, path string, body any) (object, error) {
	b, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(k.t.Context(), method, apiURL+path, bytes.NewReader(b))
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
		return nil, fmt.Errorf("%s %s: status %s, want 2xx; body %.500s; read error %v",
			method, path, resp.Status, text, err)
	}
	var out object
	_ = json.Unmarshal(text, &out) // /readyz responds with plain text
	return out, nil
}

func (k *kubeCluster) send(method, path string, body any) object {
	k.t.Helper()
	out, err := k.request(method, path, body)
	must.Do(k.t, err)
	return out
}

func (k *kubeCluster) post(path string, body any) { k.t.Helper(); k.send("POST", path, body) }

func (k *kubeCluster) until(what string, cond func() bool) time.Duration {
	k.t.Helper()
	start := time.Now()
	for !cond() {
		if time.Since(start) > eventually.Slack {
			k.t.Fatalf("timed out after %v waiting until %s", eventually.Slack, what)
		}
		time.Sleep(10 * time.Millisecond)
	}
	return time.Since(start)
}

const (
	services  = "/api/v1/namespaces/default/services"
	endpoints = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"
)

// createService creates a Service with a ready pod on each of the given nodes.
func (k *kubeCluster) createService(name string, change func(meta, spec object), pods ...string) {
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
	// An API server that has just started briefly fails to allocate cluster IPs.
	k.until("Service "+name+" is created", func() bool {
		_, err := k.request("POST", services, object{"metadata": meta, "spec": spec})
		return err == nil || strings.Contains(err.Error(), "AlreadyExists")
	})
	k.post(endpoints, k.endpointSlice(name, pods...))
}

// endpointSlice returns a Service's EndpointSlice, in which only the given nodes are ready.
func (k *kubeCluster) endpointSlice(name string, ready ...string) object {
	all := []object{}
	for _, n := range k.Nodes {
		isReady := strings.Contains(" "+strings.Join(ready, " ")+" ", " "+n.Name+" ")
		all = append(all, object{
			"addresses":  []string{n.Host.IPv4.String()},
			"nodeName":   n.Name,
			"conditions": object{"ready": isReady, "serving": isReady, "terminating": false},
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

// vipOf returns the VIP in a Service's status, or the zero Addr if there is none.
func (k *kubeCluster) vipOf(name string) (a netip.Addr) {
	got, err := k.request("GET", services+"/"+name, nil)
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
			k.t.Errorf("Service %s has ipMode %q, want VIP", name, in.IPMode)
		}
		a, _ = netip.ParseAddr(in.IP)
	}
	return a
}

// awaitVIP waits until a Service has a VIP, and returns it.
func (k *kubeCluster) awaitVIP(name string) netip.Addr {
	k.t.Helper()
	k.until("Service "+name+" has a VIP", func() bool { return k.vipOf(name).IsValid() })
	return k.vipOf(name)
}
