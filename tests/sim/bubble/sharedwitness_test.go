package bubble

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/gossip"
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/internal/witness/server"
)

// A sharedWitness runs the server of `quorate witness` on its own host.
type sharedWitness struct {
	c     *testCluster
	name  string
	at    netip.AddrPort
	dir   string
	token token.Witness
	proc  *witnessProcess // nil while the witness is not running

	boot      election.BootID
	booted    time.Time // the origin of its clock
	clockRate float64

	drive drive
	// While its disk is nearly full, the witness still votes, but stores only a small backlog.
	diskFull atomic.Bool
	readOnly atomic.Bool // every write fails
	diskGate gate        // closed while the disk hangs
}

// A witnessProcess is one run of a shared witness.
type witnessProcess struct {
	gate    *gate
	sockets *sockets
	cancel  context.CancelFunc
	ended   chan struct{}
}

// startWitness starts a shared witness on a new host. The hosts use it once it is c.witness.
func (c *testCluster) startWitness() *sharedWitness {
	n := len(c.witnesses)
	w := &sharedWitness{
		c:         c,
		name:      fmt.Sprint("witness ", n+1),
		at:        netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(99 - n)}), 7950),
		dir:       filepath.Join(filepath.Dir(c.hosts[0].dir), fmt.Sprint("witness", n+1)),
		boot:      election.BootID{byte(99 - n)},
		booted:    time.Now().Add(-time.Hour),
		clockRate: c.randomClockRate(),
		drive:     drive{c: c},
	}
	c.witnesses = append(c.witnesses, w)
	c.net.setExtraLatency(w.at.Addr(), 5*time.Millisecond)
	w.start()
	return w
}

// start starts the witness, unless it is running.
func (w *sharedWitness) start() {
	if w.proc != nil {
		return
	}
	w.c.checker.tracef("%s starts", w.name)
	w.c.net.setPower(w.at.Addr(), true)
	// A real control socket would be outside the bubble and keep virtual time from advancing. A
	// non-empty directory in its place prevents the server from creating it.
	if err := os.MkdirAll(filepath.Join(w.dir, "control", "none"), 0o700); err != nil {
		w.c.fail("starting %s: creating its directory failed: %v", w.name, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &witnessProcess{gate: &gate{}, cancel: cancel, ended: make(chan struct{})}
	p.sockets = &sockets{net: w.c.net, gate: p.gate}
	packets, _ := p.sockets.ListenUDP(w.at)
	s, err := server.Open(server.Options{
		Dir:         w.dir,
		Listen:      w.at,
		Advertise:   w.at,
		MaxClusters: 9,
		Version:     "test",
		Log:         slog.New(slog.DiscardHandler),
		Network:     p.sockets.TCP(w.at.Addr()),
		Packets:     singleAddrConn{packets},
		Now:         w.now,
		Boot:        w.boot,
		BeforeSync:  func(syncs int) error { return w.sync(ctx, syncs) },
		FreeSpace:   w.freeSpace,
	})
	if err != nil {
		w.c.fail("starting %s: server.Open() failed: %v", w.name, err)
	}
	w.token = s.Token()
	w.proc = p
	go func() {
		defer close(p.ended)
		// The sockets of a killed process are closed before the server learns that it must stop.
		if err := s.Run(ctx); err != nil && !errors.Is(err, net.ErrClosed) {
			w.c.t.Errorf("Run() of %s = %v, want nil", w.name, err)
		}
	}()
}

func (w *sharedWitness) now() election.Instant {
	return election.Instant(float64(time.Since(w.booted)) * w.clockRate)
}

// sync simulates the disk for the process that runs until ctx is done.
func (w *sharedWitness) sync(ctx context.Context, syncs int) error {
	if w.readOnly.Load() {
		return syscall.EROFS
	}
	w.drive.sync(syncs)
	if repaired := w.diskGate.thawed(); repaired != nil {
		select {
		case <-repaired:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

func (w *sharedWitness) freeSpace() uint64 {
	if w.diskFull.Load() {
		return 1 << 20
	}
	return 1 << 40
}

// A singleAddrConn is a socket with one local address, which needs no control messages to select
// the source of a reply.
type singleAddrConn struct{ gossip.PacketConn }

func (c singleAddrConn) ReadMsgUDPAddrPort(b, _ []byte) (n, controls, flags int, from netip.AddrPort, err error) {
	n, from, err = c.ReadFromUDPAddrPort(b)
	return n, 0, 0, from, err
}

func (c singleAddrConn) WriteMsgUDPAddrPort(b, _ []byte, to netip.AddrPort) (n, controls int, err error) {
	n, err = c.WriteToUDPAddrPort(b, to)
	return n, 0, err
}

// kill cuts the power of the witness's host. After the next boot, its clock starts again.
func (w *sharedWitness) kill() {
	w.c.checker.tracef("%s loses power", w.name)
	w.c.net.setPower(w.at.Addr(), false)
	w.crash()
	w.boot[1]++
	w.booted = time.Now().Add(-10 * time.Second)
}

// crash kills the witness's process, if it is running.
func (w *sharedWitness) crash() {
	p := w.proc
	if p == nil {
		return
	}
	p.sockets.closeAll()
	p.cancel()
	p.gate.open() // let the remaining goroutines exit
	<-p.ended
	w.proc = nil
	w.fixTimestamp()
}

// repair ends every fault of the witness.
func (w *sharedWitness) repair() {
	w.readOnly.Store(false)
	w.diskGate.open()
	w.start()
	w.proc.gate.open()
}

func (w *sharedWitness) votesFile() string { return filepath.Join(w.dir, "clusters.db") }

// fixTimestamp writes the real time into the witness's database. The witness stored the bubble's
// time, and would otherwise mistake the file for a copy.
func (w *sharedWitness) fixTimestamp() {
	db, err := bbolt.Open(w.votesFile(), 0o600, nil)
	if err != nil {
		w.c.fail("opening the witness's database to fix its timestamp failed: %v", err)
	}
	var now unix.Timespec
	err = unix.ClockGettime(unix.CLOCK_REALTIME, &now)
	if err == nil {
		err = db.Update(func(tx *bbolt.Tx) error {
			written := binary.BigEndian.AppendUint64(nil, uint64(now.Nano()))
			return tx.Bucket([]byte("votes")).Put([]byte("written"), written)
		})
	}
	if err != nil || db.Close() != nil {
		w.c.fail("fixing the timestamp in the witness's database, or closing it, failed: %v", err)
	}
}

// backup copies the disk of the stopped witness, and returns the path of the copy.
func (w *sharedWitness) backup(to string) string {
	err := os.CopyFS(w.dir+to, os.DirFS(w.dir))
	keys, _ := filepath.Glob(filepath.Join(w.dir+to, "clusters", "*", "keys"))
	for _, file := range keys {
		err = errors.Join(err, os.Chmod(file, 0o600)) // CopyFS does not preserve the mode
	}
	if err != nil {
		w.c.fail("copying the disk of the witness failed: %v", err)
	}
	return w.dir + to
}

// restoreImage reverts the stopped witness to a backup, as an image of its whole disk would. The
// database keeps its inode, so the witness itself cannot notice.
func (w *sharedWitness) restoreImage(backup string) {
	inode := w.votesFile()
	w.dir = backup
	content, err := os.ReadFile(w.votesFile())
	if err = errors.Join(err, os.WriteFile(inode, content, 0o600), os.Rename(inode, w.votesFile())); err != nil {
		w.c.fail("restoring the disk of the witness failed: %v", err)
	}
	w.fixTimestamp()
}

// A witnessFault is a kind of failure to inject into a shared witness. The host h is the other end of
// a fault that concerns a network path.
type witnessFault struct {
	name string
	do   func(w *sharedWitness, h *host)
}

// witnessFaults has a counterpart for each fault of a host's network, process, clock and disk.
var witnessFaults = []witnessFault{
	{"block inbound", func(w *sharedWitness, h *host) { w.c.net.setBlocked(h.addr.Addr(), w.at.Addr(), true) }},
	{"block outbound", func(w *sharedWitness, h *host) { w.c.net.setBlocked(w.at.Addr(), h.addr.Addr(), true) }},
	{"block streams", func(w *sharedWitness, h *host) { w.c.net.blockStreams(h.addr.Addr(), w.at.Addr()) }},
	{"freeze", func(w *sharedWitness, _ *host) {
		if p := w.proc; p != nil {
			w.temporarily(p.gate.close, p.gate.open)
		}
	}},
	{"kill", func(w *sharedWitness, _ *host) { w.temporarily(w.crash, w.start) }},
	{"power", func(w *sharedWitness, _ *host) { w.temporarily(w.kill, w.start) }},
	{"rotate key while off", func(w *sharedWitness, h *host) {
		w.c.rotateKey(h)
		w.c.run(w.c.jitter(0, lease)) // the witness may see the first steps
		w.temporarily(w.kill, w.start)
	}},
	{"read-only disk", func(w *sharedWitness, _ *host) {
		w.temporarily(func() { w.readOnly.Store(true) }, func() { w.readOnly.Store(false) })
	}},
	{"hung disk", func(w *sharedWitness, _ *host) { w.temporarily(w.diskGate.close, w.diskGate.open) }},
	{"slow disk", func(w *sharedWitness, _ *host) {
		usual := w.drive.syncTime.Load()
		if usual > int64(slowestSync) {
			return // it is slow already
		}
		slow := int64(w.c.jitter(slowestSync, 4*slowestSync))
		w.temporarily(func() { w.drive.syncTime.Store(slow) }, func() { w.drive.syncTime.Store(usual) })
	}},
}

// temporarily begins a fault, and ends it after a random time: either at once, or after several other
// faults.
func (w *sharedWitness) temporarily(begin, end func()) {
	begin()
	w.c.later(w.c.jitter(time.Millisecond, time.Duration(w.c.oneOf(2, 20))*lease), end)
}

// fault injects one random fault into the witness.
func (w *sharedWitness) fault(h *host) {
	f := witnessFaults[w.c.rng.IntN(len(witnessFaults))]
	w.c.checker.tracef("FAULT of %s: %s, %s", w.name, f.name, h.name())
	f.do(w, h)
}
