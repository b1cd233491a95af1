package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/paths/addressfile"
	"github.com/quorate/quorate/tests/testutil/must"
)

const (
	templateWithoutPeers = "cluster: nodes\nkey_file: /key/cluster.key\nvips: {}\n"
	templateWithPeers    = templateWithoutPeers +
		"peers:\n- 10.0.0.1:7970\n- 10.0.0.2:7970\n- 10.0.0.3:7970\nauto_rejoin: false\n"
)

// A fakeSecrets stores one Secret, with the API server's optimistic locking. Writes are delayed, so
// that concurrent writers all read before any of them writes.
type fakeSecrets struct {
	mu     sync.Mutex
	secret *corev1.Secret
	down   bool
}

func (f *fakeSecrets) Get(_ context.Context, name string, _ metav1.GetOptions) (*corev1.Secret, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.down {
		return nil, errors.New("connection refused")
	}
	if f.secret == nil {
		return nil, apierrors.NewNotFound(corev1.Resource("secrets"), name)
	}
	return f.secret.DeepCopy(), nil
}

func (f *fakeSecrets) Create(_ context.Context, s *corev1.Secret, _ metav1.CreateOptions) (*corev1.Secret, error) {
	time.Sleep(time.Millisecond)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.secret != nil {
		return nil, apierrors.NewAlreadyExists(corev1.Resource("secrets"), s.Name)
	}
	f.secret = s.DeepCopy()
	return s, nil
}

func (f *fakeSecrets) Update(_ context.Context, s *corev1.Secret, _ metav1.UpdateOptions) (*corev1.Secret, error) {
	time.Sleep(time.Millisecond)
	f.mu.Lock()
	defer f.mu.Unlock()
	if s.ResourceVersion != f.secret.ResourceVersion {
		return nil, apierrors.NewConflict(corev1.Resource("secrets"), s.Name, errors.New("modified"))
	}
	f.secret = s.DeepCopy()
	f.secret.ResourceVersion += "+"
	return s, nil
}

// A fakeMembers is the ConfigMap of published members. It does not exist while peers is empty.
type fakeMembers struct{ peers string }

func (f *fakeMembers) Get(_ context.Context, name string, _ metav1.GetOptions) (*corev1.ConfigMap, error) {
	if f.peers == "" {
		return nil, apierrors.NewNotFound(corev1.Resource("configmaps"), name)
	}
	return &corev1.ConfigMap{Data: map[string]string{"peers": f.peers}}, nil
}

// An installation is a fake API server and the disks of the nodes 10.0.0.N.
type installation struct {
	kubeAPI
	t       *testing.T
	dir     string
	key     fakeSecrets
	members fakeMembers
}

func withInstallation(t *testing.T, template string, f func(t *testing.T, in *installation)) {
	synctest.Test(t, func(t *testing.T) {
		in := &installation{t: t, dir: t.TempDir()}
		in.kubeAPI = kubeAPI{&in.key, &in.members}
		must.Do(t, os.WriteFile(in.dir+"/template", []byte(template), 0o600))
		f(t, in)
	})
}

func (in *installation) dataDir(node int) string { return filepath.Join(in.dir, fmt.Sprint("n", node)) }

func (in *installation) wipe(nodes ...int) {
	for _, n := range nodes {
		must.Do(in.t, os.RemoveAll(in.dataDir(n)))
	}
}

func (in *installation) giveState(node int) {
	must.Do(in.t, os.MkdirAll(in.dataDir(node), 0o700))
	must.Do(in.t, os.WriteFile(in.dataDir(node)+"/state", nil, 0o600))
}

// start runs the init containers of the nodes concurrently for up to a minute. It returns the peers
// of each node whose daemon may start, and the nodes that may form the cluster.
func (in *installation) start(nodes ...int) (peers map[int][]string, founders []int) {
	in.t.Helper()
	ctx, cancel := context.WithTimeout(in.t.Context(), time.Minute)
	defer cancel()
	var wg sync.WaitGroup
	errs := make([]error, len(nodes))
	for i, n := range nodes {
		b := nodeBootstrap{
			kubeAPI:     in.kubeAPI,
			hostIP:      netip.AddrFrom4([4]byte{10, 0, 0, byte(n)}),
			nodeName:    fmt.Sprint("n", n),
			port:        "7960",
			dataDir:     in.dataDir(n),
			template:    in.dir + "/template",
			membersFile: in.dir + "/members",
			output:      in.dataDir(n) + ".yaml",
		}
		wg.Go(func() { errs[i] = b.run(ctx) })
	}
	wg.Wait()
	peers = map[int][]string{}
	for i, n := range nodes {
		if errors.Is(errs[i], context.DeadlineExceeded) {
			continue
		}
		must.Do(in.t, errs[i])
		host := config.Host{Name: func() (string, error) { return "host", nil }}
		cfg := must.Get(host.Parse("quorate.yaml", must.Get(os.ReadFile(in.dataDir(n)+".yaml"))(in.t)))(in.t)
		if want := fmt.Sprint("n", n); cfg.Node != want {
			in.t.Errorf("node %d has the member name %s, want %s", n, cfg.Node, want)
		}
		if !cfg.AutoRejoin {
			in.t.Errorf("the configuration of node %d has auto_rejoin: false, want true so that it cannot form a second cluster",
				n)
		}
		for _, p := range cfg.Peers {
			peers[n] = append(peers[n], p.String())
		}
		if _, err := os.Stat(in.dataDir(n) + "/allow-bootstrap"); err == nil {
			founders = append(founders, n)
		}
	}
	return peers, founders
}

func (in *installation) expect(started, mayForm int, nodes ...int) map[int][]string {
	in.t.Helper()
	peers, founders := in.start(nodes...)
	if len(peers) != started || len(founders) != mayForm {
		in.t.Fatalf("starting the nodes %v: started with peers %v, founders %v; want %d started and %d founders",
			nodes, peers, founders, started, mayForm)
	}
	return peers
}

func TestKeyIsCreatedOnce(t *testing.T) {
	withInstallation(t, templateWithoutPeers, func(t *testing.T, in *installation) {
		var wg sync.WaitGroup
		for range 5 {
			wg.Go(func() {
				if err := in.createKey(t.Context(), 3); err != nil {
					t.Errorf("concurrent createKey() = %v, want nil", err)
				}
			})
		}
		wg.Wait()
		in.expect(3, 3, 1, 2, 3)
		before := in.key.secret.String()
		must.Do(t, in.createKey(t.Context(), 3))
		checkVerdict(t, "5 first members while 3 form the cluster", in.createKey(t.Context(), 5), "firstMembers to 3")
		in.members.peers = "10.0.0.1:7960"
		must.Do(t, in.createKey(t.Context(), 5))
		if in.key.secret.String() != before {
			t.Error("a second createKey() changed the Secret, want it unchanged")
		}
		in.key.secret = nil
		if err := in.createKey(t.Context(), 3); err == nil || in.key.secret != nil {
			t.Errorf("createKey() for an existing cluster = %v, Secret created = %t; want an error and no Secret",
				err, in.key.secret != nil)
		}
	})
}

func TestInvalidFounderCount(t *testing.T) {
	withInstallation(t, templateWithoutPeers, func(t *testing.T, in *installation) {
		for _, size := range []int{-1, 0, 2, maxPeers + 1} {
			if in.createKey(t.Context(), size) == nil {
				t.Errorf("createKey() with %d founders succeeded, want an error", size)
			}
		}
		for _, text := range []string{"{", `{"size":2}`} {
			in.key.secret = &corev1.Secret{
				ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{foundersAnnotation: text}},
			}
			in.expect(0, 0, 1, 2, 3)
		}
	})
}

func TestConcurrentStartsAgreeOnFounders(t *testing.T) {
	withInstallation(t, templateWithoutPeers, func(t *testing.T, in *installation) {
		must.Do(t, in.createKey(t.Context(), 3))
		nodes := []int{1, 2, 3, 4, 5, 6, 7, 8, 9}
		peers, founders := in.start(nodes...)
		if len(peers) != len(nodes) || len(founders) != 3 {
			t.Fatalf("after 9 concurrent starts: started with peers %v, founders %v; want 9 started and 3 founders",
				peers, founders)
		}
		for n, list := range peers {
			if !slices.Contains(founders, n) {
				list = list[1:]
			}
			if !slices.Equal(list, peers[founders[0]]) {
				t.Errorf("node %d has the peers %v, want those of the founders, %v, preceded by itself if it only joins",
					n, peers[n], peers[founders[0]])
			}
		}
		if _, again := in.start(nodes...); !slices.Equal(again, founders) {
			t.Errorf("founders after a restart = %v, want %v", again, founders)
		}
	})
}

func TestFoundersWaitForEachOther(t *testing.T) {
	withInstallation(t, templateWithoutPeers, func(t *testing.T, in *installation) {
		must.Do(t, in.createKey(t.Context(), 3))
		in.expect(0, 0, 1, 2)
		in.wipe(2) // must not count twice
		in.expect(0, 0, 1, 2)
		in.expect(3, 3, 1, 2, 3)
	})
}

// TestWipedFoundersOnlyJoin covers the case in which nothing has recorded that the cluster formed.
func TestWipedFoundersOnlyJoin(t *testing.T) {
	for _, template := range []string{templateWithoutPeers, templateWithPeers} {
		withInstallation(t, template, func(t *testing.T, in *installation) {
			must.Do(t, in.createKey(t.Context(), 3))
			in.expect(3, 3, 1, 2, 3)
			in.wipe(1, 2, 3)
			in.expect(6, 0, 1, 2, 3, 4, 5, 6)
		})
	}
}

func TestConfiguredPeersAreTheFounders(t *testing.T) {
	withInstallation(t, templateWithPeers, func(t *testing.T, in *installation) {
		in.key.secret = &corev1.Secret{}
		if peers := in.expect(1, 0, 4); peers[4][0] != "10.0.0.4:7970" || len(peers[4]) != 4 {
			t.Errorf("peers of the joining node = %v, want 10.0.0.4:7970 followed by the 3 configured peers", peers[4])
		}
		in.expect(1, 1, 2)
	})
}

// TestExistingClusterHasNoFounders covers clusters that were installed before there was a record.
func TestExistingClusterHasNoFounders(t *testing.T) {
	for name, prepare := range map[string]func(*installation){
		"published members": func(in *installation) { in.members.peers = "10.0.0.8:7970,10.0.0.9:7970" },
		"a node with state": func(in *installation) {
			in.giveState(9)
			in.expect(1, 0, 9)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withInstallation(t, templateWithPeers, func(t *testing.T, in *installation) {
				in.key.secret = &corev1.Secret{}
				prepare(in)
				in.expect(3, 0, 1, 2, 3)
			})
		})
	}
	t.Run("a key that the chart did not create", func(t *testing.T) {
		withInstallation(t, templateWithoutPeers, func(t *testing.T, in *installation) {
			in.key.secret = &corev1.Secret{}
			must.Do(t, in.createKey(t.Context(), 3))
			in.expect(0, 0, 1, 2, 3)
			in.members.peers = "10.0.0.9:7960"
			in.expect(3, 0, 1, 2, 3)
		})
	})
}

func TestOnlyMembersStartWithoutAPIServer(t *testing.T) {
	withInstallation(t, templateWithoutPeers, func(t *testing.T, in *installation) {
		in.key.down = true
		in.giveState(1)
		in.expect(1, 0, 1, 2)
		var members []string
		for n := range 20 {
			members = append(members, fmt.Sprintf("10.0.0.%d:7960", n+1))
		}
		must.Do(t, os.WriteFile(in.dir+"/members", []byte(strings.Join(members, ",")), 0o600))
		if peers := in.expect(1, 0, 1); !slices.Equal(peers[1], members[:maxPeers]) {
			t.Errorf("peers from a members file of 20 nodes = %v, want the first %d", peers[1], maxPeers)
		}
	})
}

// TestOtherPeersFormNoSecondCluster changes the configured peers after the first ones have
// registered, while nothing records that they formed a cluster.
func TestOtherPeersFormNoSecondCluster(t *testing.T) {
	var record founderRecord
	start := func(address string, configured ...string) bool {
		self := founder{Address: address, Instance: "instance of " + address}
		record, _ = record.register(self, configured)
		plan, err := record.plan(self, configured, nil)
		if err != nil {
			t.Fatal(err)
		}
		return plan.mayForm
	}
	if !start("a", "a", "b", "typo") || !start("b", "a", "b", "c") || !start("c", "a", "b", "c") {
		t.Error("after a typo in peers was corrected, plan() denies a, b or c forming the cluster, want all three allowed")
	}
	for _, address := range []string{"d", "e", "f"} {
		if start(address, "d", "e", "f") {
			t.Errorf("after peers changed to d, e and f, plan() lets %s form a second cluster, want it denied", address)
		}
	}
	if start("c", "c") {
		t.Error("after peers changed to c alone, plan() lets c form a second cluster, want it denied")
	}
}

func TestFounderCountCanBeCorrected(t *testing.T) {
	withInstallation(t, templateWithoutPeers, func(t *testing.T, in *installation) {
		must.Do(t, in.createKey(t.Context(), 3))
		in.expect(0, 0, 1, 2)
		must.Do(t, in.createKey(t.Context(), 1))
		in.expect(2, 1, 1, 2)
	})
}

// TestCorrectionRacesWithLastFounder checks that the founders agree, whichever write comes first.
func TestCorrectionRacesWithLastFounder(t *testing.T) {
	for _, delay := range []time.Duration{time.Millisecond / 2, 3 * time.Millisecond / 2} {
		withInstallation(t, templateWithoutPeers, func(t *testing.T, in *installation) {
			must.Do(t, in.createKey(t.Context(), 3))
			in.expect(0, 0, 1, 2)
			result := make(chan error, 1)
			time.AfterFunc(delay, func() { result <- in.createKey(t.Context(), 1) })
			time.Sleep(time.Millisecond)
			_, last := in.start(3)
			err := <-result
			_, first := in.start(1, 2)
			want := 1
			if err != nil {
				want = 3
			}
			if got := slices.Concat(first, last); len(got) != want {
				t.Errorf("the founders are %v after createKey(1) = %v, want %d founders", got, err, want)
			}
		})
	}
}

// TestCorrectionFormsNoSecondCluster changes the number after configured peers may have formed the
// cluster, although the record is not full.
func TestCorrectionFormsNoSecondCluster(t *testing.T) {
	for _, size := range []int{1, 3, 4} {
		withInstallation(t, templateWithPeers, func(t *testing.T, in *installation) {
			must.Do(t, in.createKey(t.Context(), 5))
			in.expect(3, 3, 1, 2, 3)
			in.wipe(1, 2, 3)
			must.Do(t, os.WriteFile(in.dir+"/template", []byte(templateWithoutPeers), 0o600))
			must.Do(t, in.createKey(t.Context(), size))
			if _, founders := in.start(1, 2, 3, 4); len(founders) > 0 {
				t.Errorf("with %d first members, the nodes %v may form a second cluster, want none", size, founders)
			}
		})
	}
}

func TestRenumberedFounderCountsOnce(t *testing.T) {
	withInstallation(t, templateWithoutPeers, func(t *testing.T, in *installation) {
		must.Do(t, in.createKey(t.Context(), 3))
		in.expect(0, 0, 1, 2)
		must.Do(t, os.Rename(in.dataDir(2), in.dataDir(3)))
		in.expect(0, 0, 1, 3)
		in.expect(3, 3, 1, 3, 4)
	})
}

func TestMemberRestartsDespiteInvalidTemplate(t *testing.T) {
	withInstallation(t, templateWithoutPeers, func(t *testing.T, in *installation) {
		in.giveState(1)
		in.expect(1, 0, 1)
		must.Do(t, os.WriteFile(in.dir+"/template", []byte(templateWithoutPeers+"laese: 1s\n"), 0o600))
		for range 2 {
			in.expect(1, 0, 1)
		}
	})
}

func TestLongNodeNames(t *testing.T) {
	prefix := strings.Repeat("node.", 20)
	name := memberNameFor(prefix + "a")
	_, err := parseNodeConfig(renderNodeConfig([]byte(templateWithPeers), name, nil))
	checkVerdict(t, name, err, "")
	if name == memberNameFor(prefix+"b") {
		t.Errorf("two nodes both get the member name %s, want distinct names", name)
	}
}

func TestCheckRename(t *testing.T) {
	st := &fsm.State{Level: fsm.Level, Nodes: map[fsm.InstanceID]fsm.Node{{1}: {Name: "host1"}, {2}: {Name: "host2"}}}
	st.Document = must.Get(config.ParseDocument("groups", []byte(`vips:
  a: {addresses: [10.0.0.200/24], priority: {host1: 0}}
  b: {addresses: [10.0.0.201/24], priority: {host2: 0}}`)))(t)
	st.Document.Groups[0].Part = service.DefaultPart
	for _, tt := range []struct {
		id         byte
		name, want string
	}{
		{1, "n1", ""},
		{1, "host2", "is named host2"},
		{2, "n2", "priority of group b"},
		{2, "host2", ""},
		{3, "n3", ""},
	} {
		checkVerdict(t, tt.name, checkRename(st, fsm.InstanceID{tt.id}, tt.name), tt.want)
	}
}

// TestKubeletReportsSecondAddress restarts the pod of 10.9.0.1 while the first network is down.
func TestKubeletReportsSecondAddress(t *testing.T) {
	withInstallation(t, templateWithoutPeers+"second_network: 10.0.0.0/24\n", func(t *testing.T, in *installation) {
		const want = "10.9.0.1:7960"
		in.giveState(1)
		var saved addressfile.Contents
		saved.Self.Address = netip.MustParseAddrPort(want)
		must.Do(t, addressfile.Write(in.dataDir(1), saved))
		if got := in.expect(1, 0, 1)[1][0]; got != want {
			t.Errorf("the node address is %s, want the previous one, %s", got, want)
		}
	})
}
