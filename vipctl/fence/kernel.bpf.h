// SPDX-License-Identifier: Apache-2.0
// This file declares the parts of the kernel's BPF interface (include/uapi/linux/bpf.h) that the
// program uses, so that compiling it needs no kernel or libc headers.

#pragma once

#if __BYTE_ORDER__ != __ORDER_LITTLE_ENDIAN__
#error "written for little-endian targets"
#endif

typedef unsigned char u8;
typedef unsigned short u16;
typedef unsigned int u32;
typedef unsigned long long u64;
typedef _Bool bool;

#define true 1
#define false 0
#define NULL ((void *)0)

#define SEC(name) __attribute__((section(name), used))
#define INLINE static inline __attribute__((always_inline))
#define __uint(name, val) int(*name)[val]
#define __type(name, val) typeof(val) *name

// The start of the kernel's struct __sk_buff, up to the last field used here.
struct __sk_buff {
	u32 len;
	u32 pkt_type;
	u32 mark;
	u32 queue_mapping;
	u32 protocol;
	u32 vlan_present;
	u32 vlan_tci;
	u32 vlan_proto;
	u32 priority;
	u32 ingress_ifindex; // the interface on which the packet arrived; 0 if this host generated it
	u32 ifindex;         // the interface on which the program is running
	u32 tc_index;
	u32 cb[5];
	u32 hash;
	u32 tc_classid;
	u32 data;     // the start of the linear part of the packet
	u32 data_end; // the end of that part
};

// A verdict is what a program returns to the kernel. The values work for both clsact and tcx.
enum verdict {
	VERDICT_PASS = -1,    // TCX_NEXT: continue with the next check, program or the network stack
	VERDICT_DROP = 2,     // TCX_DROP
	VERDICT_REDIRECT = 7, // TCX_REDIRECT; returned only by the redirect helpers
};

// The helpers, by number. The newest one that is called unconditionally, 125, requires Linux 5.8.
static void *(*bpf_map_lookup_elem)(void *map, const void *key) = (void *)1;
static long (*bpf_map_update_elem)(void *map, const void *key, const void *value, u64 flags) = (void *)2;
static long (*bpf_skb_store_bytes)(void *skb, u32 off, const void *from, u32 len, u64 flags) = (void *)9;
static long (*bpf_clone_redirect)(void *skb, u32 ifindex, u64 flags) = (void *)13;
static enum verdict (*bpf_redirect)(u32 ifindex, u64 flags) = (void *)23;
static long (*bpf_skb_load_bytes)(const void *skb, u32 off, void *to, u32 len) = (void *)26;
static u32 (*bpf_get_hash_recalc)(struct __sk_buff *skb) = (void *)34;
static long (*bpf_skb_pull_data)(void *skb, u32 len) = (void *)39;
static long (*bpf_set_hash)(struct __sk_buff *skb, u32 hash) = (void *)48;
static long (*bpf_skb_load_bytes_relative)(const void *skb, u32 off, void *to, u32 len, u32 start) = (void *)68;
static u64 (*bpf_ktime_get_boot_ns)(void) = (void *)125;
// Requires Linux 5.10; see can_relay.
static enum verdict (*bpf_redirect_neigh)(u32 ifindex, void *params, int len, u64 flags) = (void *)152;

#define BPF_ANY 0
#define BPF_NOEXIST 1
#define BPF_F_NO_PREALLOC 1
#define BPF_F_INGRESS 1
#define BPF_HDR_START_NET 1
#define BPF_MAP_TYPE_HASH 1
#define BPF_MAP_TYPE_LRU_HASH 9

#define PACKET_OTHERHOST 3 // pkt_type of a frame for another host's MAC address
#define LOOPBACK_IFINDEX 1 // the index of lo in every network namespace
