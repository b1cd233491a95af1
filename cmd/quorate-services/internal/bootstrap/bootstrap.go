// Package bootstrap implements the steps that precede the daemons of a DaemonSet. It validates the
// shared configuration, creates the cluster key, decides which nodes may form the cluster, and
// writes each node's configuration file.
package bootstrap

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/loglimit"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	// MembersConfigMap is the ConfigMap in which the controller publishes the node addresses.
	MembersConfigMap = "quorate-members"
	// ConfigFile names both the daemon's configuration file and the ConfigMap key of its template.
	ConfigFile = "quorate.yaml"
	// HostIPFile, beside the daemon's configuration file and socket, holds the address that the
	// init container used. HOST_IP may differ, because a restarted container gets the current one.
	HostIPFile = "host-ip"
)

const (
	retryInterval  = time.Second
	requestTimeout = 5 * time.Second
)

// A kubeAPI is the part of the Kubernetes API that the setup commands use.
type kubeAPI struct {
	secrets interface {
		Get(context.Context, string, metav1.GetOptions) (*corev1.Secret, error)
		Create(context.Context, *corev1.Secret, metav1.CreateOptions) (*corev1.Secret, error)
		Update(context.Context, *corev1.Secret, metav1.UpdateOptions) (*corev1.Secret, error)
	}
	configMaps interface {
		Get(context.Context, string, metav1.GetOptions) (*corev1.ConfigMap, error)
	}
}

func newKubeAPI(namespace string) (kubeAPI, error) {
	cfg, err := rest.InClusterConfig()
	if err != nil {
		return kubeAPI{}, err
	}
	cfg.Timeout = requestTimeout
	client, err := typedcorev1.NewForConfig(cfg)
	if err != nil {
		return kubeAPI{}, err
	}
	return kubeAPI{client.Secrets(namespace), client.ConfigMaps(namespace)}, nil
}

// publishedMembers returns the node addresses that the controller has published, and reports
// whether it has ever done so, which proves that the cluster has formed.
func (a kubeAPI) publishedMembers(ctx context.Context) (members []string, formed bool, err error) {
	cm, err := a.configMaps.Get(ctx, MembersConfigMap, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, false, nil
	} else if err != nil {
		return nil, false, err
	}
	return hostPortPattern.FindAllString(cm.Data["peers"], -1), true, nil
}

// RunCreateKey implements `quorate-services create-key`, which the Helm chart runs as a Job.
func RunCreateKey(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("create-key", flag.ExitOnError)
	namespace := flags.String("namespace", "quorate", "namespace of the Secret")
	size := flags.Int("first-members", 3, "number of nodes that form the cluster")
	_ = flags.Parse(args)
	if flags.NArg() > 0 {
		return fmt.Errorf("create-key takes only flags, got %q", flags.Args())
	}
	a, err := newKubeAPI(*namespace)
	if err != nil {
		return err
	}
	return a.createKey(ctx, *size)
}

// createKey creates the cluster key and an empty founder record in one request. It never changes an
// existing key, which may belong to a running cluster.
func (a kubeAPI) createKey(ctx context.Context, size int) error {
	if err := checkFounderCount(size); err != nil {
		return err
	}
	// Read the members first: if a concurrent installation has published them, it has a key too.
	_, formed, err := a.publishedMembers(ctx)
	if err != nil {
		return err
	}
	_, err = a.secrets.Get(ctx, keySecretName, metav1.GetOptions{})
	if err == nil && !formed {
		return a.updateRecord(ctx, func(r founderRecord) (founderRecord, error) { return r.resize(size) })
	}
	if !apierrors.IsNotFound(err) {
		return err
	}
	if formed {
		return fmt.Errorf("the Secret %s is missing, but the ConfigMap %s shows that a cluster exists. "+
			"Restore the Secret; to start over, see \"Uninstall\" in docs/kubernetes/install.md",
			keySecretName, MembersConfigMap)
	}
	secret := &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{
			Name:   keySecretName,
			Labels: map[string]string{"app.kubernetes.io/name": "quorate"},
		},
		Data: map[string][]byte{keySecretField: peerlink.GenerateKey()},
	}
	founderRecord{Size: size}.writeTo(secret)
	if _, err := a.secrets.Create(ctx, secret, metav1.CreateOptions{}); !apierrors.IsAlreadyExists(err) {
		return err
	}
	return nil
}

// A nodeBootstrap prepares one node for its daemon.
type nodeBootstrap struct {
	kubeAPI
	nodeName    string // empty if the manifests do not pass it
	hostIP      netip.Addr
	port        string // used if the template lists no peers
	dataDir     string
	template    string // path of the configuration file that all nodes share
	membersFile string // path at which the kubelet mounts the published members
	output      string // path of this node's configuration file
}

// Run implements `quorate-services bootstrap`, the init container of the DaemonSet.
func Run(ctx context.Context, args []string) (err error) {
	var b nodeBootstrap
	flags := flag.NewFlagSet("bootstrap", flag.ExitOnError)
	namespace := flags.String("namespace", "quorate", "namespace of the Secret with the cluster key")
	flags.StringVar(&b.port, "port", "7960", "cluster port, if the template lists no peers")
	flags.StringVar(&b.dataDir, "data-dir", config.DefaultDataDir, "the daemon's data directory")
	_ = flags.Parse(args)
	if flags.NArg() != 3 {
		return fmt.Errorf("bootstrap takes the files TEMPLATE, MEMBERS and OUTPUT, got %q", flags.Args())
	}
	b.template = flags.Arg(0)
	b.membersFile = flags.Arg(1)
	b.output = flags.Arg(2)
	b.nodeName = os.Getenv("NODE_NAME")
	if b.hostIP, err = netip.ParseAddr(os.Getenv("HOST_IP")); err != nil {
		return fmt.Errorf("the environment variable HOST_IP must hold the node's address: %w", err)
	}
	if b.kubeAPI, err = newKubeAPI(*namespace); err != nil {
		return err
	}
	return b.run(ctx)
}

// run writes the daemon's configuration file. For a node without state it first waits until the
// API server says whether the node may form the cluster or only join it.
func (b nodeBootstrap) run(ctx context.Context) error {
	text, err := os.ReadFile(b.template)
	if err != nil {
		return err
	}
	configured := configuredPeers(text)
	port := b.port
	if len(configured) > 0 {
		_, port, _ = net.SplitHostPort(configured[0])
	}
	address := b.nodeAddress(text)
	self := net.JoinHostPort(address.String(), port)
	prepare := b.prepareEmptyNode
	if raftnode.WasClusterMember(b.dataDir) {
		prepare = b.prepareMember
	}
	peers, err := prepare(ctx, self, configured)
	if err != nil {
		return err
	}
	name, err := b.memberName()
	if err != nil {
		return err
	}
	hostIPPath := filepath.Join(filepath.Dir(b.output), HostIPFile)
	if err := os.WriteFile(hostIPPath, []byte(address.String()), 0o600); err != nil {
		return err
	}
	return os.WriteFile(b.output, b.renderValidConfig(text, name, peers), 0o600)
}

// prepareMember returns the peers of a node that has state. It succeeds without the API server.
func (b nodeBootstrap) prepareMember(ctx context.Context, self string, configured []string) ([]string, error) {
	text, err := os.ReadFile(b.membersFile)
	if errors.Is(err, fs.ErrNotExist) {
		if err := b.markFormed(ctx); err != nil {
			slog.Warn("cannot record that the cluster exists", "secret", keySecretName, "error", err)
		}
	} else if err != nil {
		return nil, err
	}
	return seedPeers(self, hostPortPattern.FindAllString(string(text), -1), configured), nil
}

func (b nodeBootstrap) markFormed(ctx context.Context) error {
	return b.updateRecord(ctx, func(r founderRecord) (founderRecord, error) {
		r.Formed = true
		return r, nil
	})
}

// updateRecord changes the founder record atomically.
func (a kubeAPI) updateRecord(ctx context.Context, change func(founderRecord) (founderRecord, error)) error {
	for {
		secret, err := a.secrets.Get(ctx, keySecretName, metav1.GetOptions{})
		if err != nil {
			return err
		}
		record, err := readFounderRecord(secret)
		if err != nil {
			return err
		}
		next, err := change(record)
		if err != nil || reflect.DeepEqual(next, record) {
			return err
		}
		next.writeTo(secret)
		if _, err := a.secrets.Update(ctx, secret, metav1.UpdateOptions{}); !apierrors.IsConflict(err) {
			return err
		}
	}
}

// prepareEmptyNode returns the peers of a node without state, and tells its daemon through the data
// directory whether it may form the cluster.
func (b nodeBootstrap) prepareEmptyNode(ctx context.Context, address string, configured []string) ([]string, error) {
	dir, err := raftnode.OpenDataDir(b.dataDir)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	self := founder{Address: address, Instance: dir.Instance().String()}
	var logLimit loglimit.Limiter
	for {
		plan, err := b.planStart(ctx, self, configured)
		if err == nil {
			slog.Info("starting with an empty data directory", "may_form_cluster", plan.mayForm, "peers", plan.peers)
			return plan.peers, dir.AllowBootstrap(plan.mayForm)
		}
		if !apierrors.IsConflict(err) && logLimit.Allow(loglimit.Kind(err)) {
			slog.Info("waiting to start the daemon", "reason", err)
		}
		if !syncx.Sleep(ctx, retryInterval) {
			return nil, ctx.Err()
		}
	}
}

// planStart registers self as a founder if there is room, and returns how it starts. The API server
// rejects the update if the Secret has changed since it was read, so all nodes see one list.
func (b nodeBootstrap) planStart(ctx context.Context, self founder, configured []string) (none startPlan, err error) {
	members, formed, err := b.publishedMembers(ctx)
	if err != nil {
		return none, err
	}
	secret, err := b.secrets.Get(ctx, keySecretName, metav1.GetOptions{})
	if err != nil {
		return none, err
	}
	record, err := readFounderRecord(secret)
	if err != nil {
		return none, err
	}
	record.Formed = record.Formed || formed
	record, added := record.register(self, configured)
	if added {
		record.writeTo(secret)
		if _, err := b.secrets.Update(ctx, secret, metav1.UpdateOptions{}); err != nil {
			return none, err
		}
	}
	return record.plan(self, configured, members)
}
