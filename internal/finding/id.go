// Package finding declares the IDs of all findings and their scale of severity. Package diagnose
// creates the findings, and has the catalog that describes each ID.
package finding

// An ID identifies a class of findings. The meaning of an ID never changes. A node of another version
// may send an ID that is not declared here, which is passed on unchanged.
type ID string

// The findings about membership, quorum and the state of the nodes.
const (
	AddressesChanged ID = "addresses-changed"
	BadCertificate   ID = "bad-certificate"
	ClockRate        ID = "clock-rate"
	ClockWall        ID = "clock-wall"
	Joining          ID = "joining"
	LeaseDiffers     ID = "lease-differs"
	NodeSilent       ID = "node-silent"
	NodeUnable       ID = "node-unable"
	NotApplied       ID = "not-applied"
	NotReady         ID = "not-ready"
	OtherCluster     ID = "other-cluster"
	OtherFormation   ID = "other-formation"
	OtherKey         ID = "other-key"
	OtherVersion     ID = "other-version"
	Problem          ID = "problem"
	Quorum           ID = "quorum"
	Removed          ID = "removed"
	Restart          ID = "restart"
	Starting         ID = "starting"
	Superseded       ID = "superseded"
	Unknown          ID = "unknown"
	Versions         ID = "versions"
	Voters           ID = "voters"
	Witness          ID = "witness"
)

// The findings about groups, their health checks and their hooks.
const (
	Check          ID = "check"
	Group          ID = "group"
	HookFailed     ID = "hook-failed"
	Keepalived     ID = "keepalived"
	NoLAN          ID = "no-lan"
	Outranked      ID = "outranked"
	Standby        ID = "standby"
	StopHookFailed ID = "stop-hook-failed"
	Unanswered     ID = "unanswered"
	Unfit          ID = "unfit"
	WithoutProof   ID = "without-proof"
)

// The findings about one host: its kernel, interfaces and files.
const (
	AddressGone        ID = "address-gone"
	AddressProto       ID = "address-proto"
	ARPAnnounce        ID = "arp-announce"
	ARPIgnore          ID = "arp-ignore"
	Boot               ID = "boot"
	ByHand             ID = "by-hand"
	Capabilities       ID = "capabilities"
	ClaimsFilter       ID = "claims-filter"
	Config             ID = "config"
	ConfigWarning      ID = "config-warning"
	Daemon             ID = "daemon"
	Device             ID = "device"
	Disk               ID = "disk"
	Fabric             ID = "fabric"
	Fence              ID = "fence"
	FormerVIP          ID = "former-vip"
	HostMismatch       ID = "host-mismatch"
	InfiniBand         ID = "infiniband"
	IPv6Disabled       ID = "ipv6-disabled"
	KeepConnections    ID = "keep-connections"
	Kernel             ID = "kernel"
	KeyFile            ID = "key-file"
	MemoryLock         ID = "memory-lock"
	NewDevices         ID = "new-devices"
	NonlocalBind       ID = "nonlocal-bind"
	OtherFence         ID = "other-fence"
	PacketPriority     ID = "packet-priority"
	Program            ID = "program"
	PromoteSecondaries ID = "promote-secondaries"
	Queue              ID = "queue"
	ReturnPath         ID = "return-path"
	RPFilter           ID = "rp-filter"
	Script             ID = "script"
	SockDestroy        ID = "sock-destroy"
	TimeNamespace      ID = "time-namespace"
	WrongInterface     ID = "wrong-interface"
)

// The findings about the paths between nodes, the LANs and the routers.
const (
	DuplicateAddress ID = "duplicate-address"
	ForgedMAC        ID = "forged-mac"
	Fragments        ID = "fragments"
	GARP             ID = "garp"
	HoldTime         ID = "hold-time"
	LAN              ID = "lan"
	LANLoss          ID = "lan-loss"
	MTU              ID = "mtu"
	MTUDiffers       ID = "mtu-differs"
	Multicast        ID = "multicast"
	NA               ID = "na"
	NetworkPath      ID = "network-path"
	NoHellos         ID = "no-hellos"
	PacketLoss       ID = "packet-loss"
	Path             ID = "path"
	Protocol112      ID = "protocol-112"
	Route            ID = "route"
	RTT              ID = "rtt"
	SecondNetwork    ID = "second-network"
	SinglePath       ID = "single-path"
	SourceNAT        ID = "source-nat"
	TCP              ID = "tcp"
	UDP              ID = "udp"
	VRIDCollision    ID = "vrid-collision"
	VRRPDiffers      ID = "vrrp-differs"
)
