// Holds each packet of netfilter's queue 0 for a fixed time. Unlike netem, this works on kernels without that module.
//
//     delay MICROSECONDS
//
// Prints "ready" when it has the queue. Source of the messages: linux/netfilter/nfnetlink_queue.h.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <linux/netfilter.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netfilter/nfnetlink_queue.h>
#include <linux/netlink.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>

enum { CAPACITY = 2048, SECOND_NS = 1000000000 };  // The kernel's queue has at most 1,024 packets.

// A message, up to the value of its first attribute.
struct message {
    struct nlmsghdr header;
    struct nfgenmsg queue;
    struct nlattr attribute;
    char value[512];
};

static struct packet {
    int64_t due_ns;
    uint32_t id;
} held[CAPACITY];
static uint64_t received, released;
static int netlink;

static int64_t now_ns(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * SECOND_NS + now.tv_nsec;
}

static void send_message(int type, int attribute, const void *value, size_t size) {
    struct message message = {
        .header.nlmsg_len = sizeof message - sizeof message.value + NLA_ALIGN(size),
        .header.nlmsg_type = NFNL_SUBSYS_QUEUE << 8 | type,
        .header.nlmsg_flags = NLM_F_REQUEST,
        .attribute = {.nla_len = NLA_HDRLEN + size, .nla_type = attribute},
    };
    memcpy(message.value, value, size);
    if (send(netlink, &message, message.header.nlmsg_len, 0) < 0) err(1, "send");
}

static void open_queue(void) {
    struct nfqnl_msg_config_cmd command = {.command = NFQNL_CFG_CMD_BIND};
    struct nfqnl_msg_config_params parameters = {.copy_mode = NFQNL_COPY_META};
    int buffer_bytes = 4 << 20;
    if ((netlink = socket(AF_NETLINK, SOCK_RAW, NETLINK_NETFILTER)) < 0) err(1, "socket");
    if (setsockopt(netlink, SOL_SOCKET, SO_RCVBUFFORCE, &buffer_bytes, sizeof buffer_bytes)) err(1, "setsockopt");
    send_message(NFQNL_MSG_CONFIG, NFQA_CFG_CMD, &command, sizeof command);
    send_message(NFQNL_MSG_CONFIG, NFQA_CFG_PARAMS, &parameters, sizeof parameters);
}

static void hold_next(int64_t delay_ns) {
    struct message message;
    if (recv(netlink, &message, sizeof message, 0) < 0) err(1, "recv");
    if (message.header.nlmsg_type == NLMSG_ERROR || message.attribute.nla_type != NFQA_PACKET_HDR)
        errx(1, "the kernel has refused a message; it needs nfnetlink_queue");
    struct packet *packet = &held[received++ % CAPACITY];
    packet->due_ns = now_ns() + delay_ns;
    memcpy(&packet->id, message.value, sizeof packet->id);
}

static void release_oldest(void) {
    struct nfqnl_msg_verdict_hdr verdict = {.verdict = htonl(NF_ACCEPT), .id = held[released++ % CAPACITY].id};
    send_message(NFQNL_MSG_VERDICT, NFQA_VERDICT_HDR, &verdict, sizeof verdict);
}

int main(int count, char **words) {
    if (count != 2) errx(2, "usage: delay MICROSECONDS");
    int64_t delay_ns = atoll(words[1]) * 1000;
    prctl(PR_SET_TIMERSLACK, 1);  // By default, a timer may be 50 microseconds late.
    open_queue();
    puts("ready");
    fflush(stdout);
    for (;;) {
        int64_t wait_ns = released == received ? SECOND_NS : held[released % CAPACITY].due_ns - now_ns();
        struct timespec timeout = {wait_ns / SECOND_NS, wait_ns % SECOND_NS};
        if (wait_ns <= 0)
            release_oldest();
        else if (ppoll(&(struct pollfd){.fd = netlink, .events = POLLIN}, 1, &timeout, NULL) > 0)
            hold_next(delay_ns);
    }
}
