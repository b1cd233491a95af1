package deploy

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/tests/testutil/tier"
)

const computeProject = "/compute/v1/projects/p"

// A computeRoute is a route of the Compute API.
type computeRoute struct {
	Name            string   `json:"name"`
	Network         string   `json:"network"`
	DestRange       string   `json:"destRange"`
	NextHopInstance string   `json:"nextHopInstance,omitempty"`
	Priority        int      `json:"priority"`
	Tags            []string `json:"tags,omitempty"`
}

// A computeAPI is a mock of the routes of Google's Compute API. Any other request fails the test,
// and so does a filter, because a mock cannot tell which filters the real API accepts.
type computeAPI struct {
	t       *testing.T
	project string // the URL of the project

	mu     sync.Mutex
	routes map[string]computeRoute
}

func (a *computeAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// Some versions of gcloud look for a metadata server despite the settings in gcloudHookEnv.
	if strings.HasPrefix(r.URL.Path, "/computeMetadata/") {
		http.NotFound(w, r)
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	reply, err := a.handle(r)
	if err != nil {
		a.t.Errorf("gcloud sent %s %s: %v", r.Method, r.URL, err)
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(reply) // gcloud reports a truncated reply
}

func (a *computeAPI) handle(r *http.Request) (reply any, err error) {
	const collection = computeProject + "/global/routes"
	parent, name := filepath.Split(r.URL.Path)
	route, exists := a.routes[name]
	exists = exists && parent == collection+"/"
	switch {
	case r.URL.Query().Has("filter"):
		return nil, fmt.Errorf("filter = %q, want none", r.URL.Query().Get("filter"))
	case r.Method == http.MethodGet && r.URL.Path == collection:
		return map[string]any{"items": slices.Collect(maps.Values(a.routes))}, nil
	case r.Method == http.MethodPost && r.URL.Path == collection:
		if err := json.NewDecoder(r.Body).Decode(&route); err != nil {
			return nil, err
		}
		a.routes[route.Name] = route
		return a.finishedOperation("insert", route.Name), nil
	case r.Method == http.MethodGet && exists:
		return route, nil
	case r.Method == http.MethodDelete && exists:
		delete(a.routes, name)
		return a.finishedOperation("delete", name), nil
	}
	return nil, fmt.Errorf("want a request for %s or for an existing route", collection)
}

func (a *computeAPI) finishedOperation(kind, route string) map[string]string {
	return map[string]string{
		"kind":          "compute#operation",
		"name":          "op",
		"status":        "DONE",
		"operationType": kind,
		"selfLink":      a.project + "/global/operations/op",
		"targetLink":    a.project + "/global/routes/" + route,
	}
}

// route returns a route to an instance in the zone z.
func (a *computeAPI) route(name, network, destination, instance string, priority int, tags ...string) computeRoute {
	return computeRoute{
		Name:            name,
		Network:         a.project + "/global/networks/" + network,
		DestRange:       destination,
		NextHopInstance: a.project + "/zones/z/instances/" + instance,
		Priority:        priority,
		Tags:            tags,
	}
}

// TestCloudAddressWithGcloud runs the hook with the real gcloud. The network namespace has only a
// loopback interface, so that gcloud can reach neither Google nor a metadata server.
func TestCloudAddressWithGcloud(t *testing.T) {
	tier.Long(t)
	if _, err := exec.LookPath("gcloud"); err != nil {
		t.Skip("gcloud is not installed (make gcloud)")
	}
	t.Parallel()
	host := nstest.New(t)
	host.AddAddr(t, "lo", "10.9.0.200/32")
	var listener net.Listener
	host.Run(t, func() (err error) {
		listener, err = net.Listen("tcp", "127.0.0.1:0")
		return err
	})
	address := listener.Addr().String()
	api := &computeAPI{t: t, project: "http://" + address + computeProject, routes: map[string]computeRoute{}}

	// The hook must neither delete these routes nor yield to their better priority.
	for _, r := range []computeRoute{
		api.route("tagged", "default", "10.9.0.200/32", "there", 1, "a", "b"),
		api.route("similar-destination", "default", "110.9.0.200/32", "there", 1),
		api.route(gcpRoute+"5000", "not-default", "10.9.0.200/32", "there", 1),
		{Name: "internet", Network: api.project + "/global/networks/default", DestRange: "0.0.0.0/0", Priority: 1000},
	} {
		api.routes[r.Name] = r
	}
	want := maps.Clone(api.routes)
	want[gcpRoute+"1207"] = api.route(gcpRoute+"1207", "default", "10.9.0.200/32", "here", 64328)
	api.routes[gcpRoute+"1206"] = api.route(gcpRoute+"1206", "default", "10.9.0.200/32", "there", 64329)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: api}}
	server.Start()
	defer server.Close()

	cmd := exec.Command("hooks/cloud-address", "gcp")
	cmd.Env = gcloudHookEnv(t, address)
	var out string
	var err error
	host.Run(t, func() error {
		out, err = runWithChildren(t, cmd)
		return nil
	})
	if err != nil {
		t.Errorf("cloud-address gcp failed: %v, want success; output:\n%s", err, out)
	}
	api.mu.Lock()
	defer api.mu.Unlock()
	if d := cmp.Diff(want, api.routes); d != "" {
		t.Errorf("routes after cloud-address gcp differ (-want +got):\n%s\noutput:\n%s", d, out)
	}
}

// gcloudHookEnv returns an environment without the user's credentials and proxies, in which gcloud
// sends all requests to the given address.
func gcloudHookEnv(t *testing.T, address string) []string {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"env":     gcpEnv,
		"token":   "dummy",
		"sleep":   "#!/bin/sh",
		"logger":  "#!/bin/sh",
		"timeout": "#!/bin/sh\nshift\nexec \"$@\"", // gcloud is slow on a busy machine
	} {
		must.Do(t, os.WriteFile(filepath.Join(dir, name), []byte(text+"\n"), 0o700))
	}
	return []string{
		"PATH=" + dir + ":" + os.Getenv("PATH"),
		"HOME=" + dir,
		"CLOUD_ADDRESS_ENV=" + filepath.Join(dir, "env"),
		"QUORATE_EPOCH=1207",
		"QUORATE_ADDRESSES=10.9.0.200/32",
		"CLOUDSDK_API_ENDPOINT_OVERRIDES_COMPUTE=http://" + address + "/compute/v1/",
		"CLOUDSDK_AUTH_ACCESS_TOKEN_FILE=" + filepath.Join(dir, "token"),
		"CLOUDSDK_CORE_PROJECT=p",
		"CLOUDSDK_CORE_CHECK_GCE_METADATA=false",
		"CLOUDSDK_CORE_DISABLE_USAGE_REPORTING=true",
		"CLOUDSDK_COMPONENT_MANAGER_DISABLE_UPDATE_CHECK=true",
		"GCE_METADATA_HOST=" + address,
		"GCE_METADATA_IP=" + address,
		"GCE_METADATA_ROOT=" + address,
	}
}
