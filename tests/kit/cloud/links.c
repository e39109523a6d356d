// links ROUND_TRIP_US FIRST_PORT PEER_PORT...: the network between nodes, as TCP proxies on loopback.
//
// Nodes are numbered from 0, in the order of their peer ports. A link carries the connections that one node, the caller,
// opens to another, the target. It listens on FIRST_PORT + CALLER * NODES + TARGET, where redirect.c sends the caller.
// These are the commands:
//
//     limit NODE BYTES_PER_S   sets a node's bandwidth in each direction, which its connections share; 0 means no limit
//     cut CALLER TARGET        makes a link silent
//     mend CALLER TARGET       lets it deliver what it has held back, as TCP does after packet loss
//     reset CALLER TARGET      breaks its open connections
//     bytes SENDER RECEIVER    how much one node has received from another, whichever of them has called
//
// One thread serves all connections, and never blocks on one. A link accepts a connection even if its target is down, and
// then closes it.
#include "program.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

enum {
    MAX_NODES = 16,
    MAX_CONNECTIONS = 1024,
    // What one direction of a connection may have on its way. At a round trip of 80 ms, this allows 200 MB/s.
    WINDOW_BYTES = 8 << 20,
    // Loopback's own buffers would hold many seconds of a narrow link.
    SOCKET_BUFFER_BYTES = 64 << 10,
    MAX_PACKET_BYTES = 256 << 10,
    MIN_PACKET_BYTES = 4 << 10,
};

// Under a limit, connections take turns of about this length.
#define TURN (2 * MS)

struct node {
    int peer_port;
    int64_t bytes_per_second;
    // Until when the packets on their way use up the bandwidth.
    int64_t sending_until;
    int64_t receiving_until;
    int64_t received_from[MAX_NODES];
};

struct link {
    int caller;
    int target;
    int listener;
    bool is_cut;
};

// The bytes of one read. A packet without any is the end of its flow.
struct packet {
    struct packet *next;
    int64_t due;
    size_t length;
    size_t delivered;
    char bytes[];
};

// One direction of a connection.
struct flow {
    int sender;
    int receiver;
    int source;
    int sink;
    struct packet *first;
    struct packet *last;
    size_t queued_bytes;
    bool has_read_all;
    bool is_sink_full;
};

struct connection {
    const struct link *link;
    struct flow flows[2];
};

static int64_t one_way_delay;
static int node_count;
static struct node nodes[MAX_NODES];
static int link_count;
static struct link links[MAX_NODES * MAX_NODES];
static int connection_count;
static struct connection connections[MAX_CONNECTIONS];

static struct sockaddr_in loopback(int port) {
    return (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
}

static void set_option(int file, int level, int option, int value) {
    check(setsockopt(file, level, option, &value, sizeof value) == 0, "set a socket's option");
}

// The sockets that a listener accepts inherit these options.
static int new_socket(void) {
    int file = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    check(file >= 0, "create a socket");
    set_option(file, IPPROTO_TCP, TCP_NODELAY, 1);
    set_option(file, SOL_SOCKET, SO_RCVBUF, SOCKET_BUFFER_BYTES);
    return file;
}

static int listen_on(int port) {
    int listener = new_socket();
    set_option(listener, SOL_SOCKET, SO_REUSEADDR, 1);
    struct sockaddr_in address = loopback(port);
    check(bind(listener, (struct sockaddr *)&address, sizeof address) == 0, "bind a link's port");
    check(listen(listener, SOMAXCONN) == 0, "listen");
    return listener;
}

static void open_connection(const struct link *link) {
    int near = accept4(link->listener, NULL, NULL, SOCK_NONBLOCK);
    if (near < 0) {
        check(errno == EAGAIN || errno == ECONNABORTED, "accept a connection");
        return;
    }
    errno = EMFILE;
    check(connection_count < MAX_CONNECTIONS, "carry another connection");
    int far = new_socket();
    struct sockaddr_in address = loopback(nodes[link->target].peer_port);
    // The first read reports a failure, which ends the flows like any other.
    (void)connect(far, (struct sockaddr *)&address, sizeof address);
    struct flow out = {.sender = link->caller, .receiver = link->target, .source = near, .sink = far};
    struct flow back = {.sender = link->target, .receiver = link->caller, .source = far, .sink = near};
    connections[connection_count] = (struct connection){.link = link, .flows = {out, back}};
    connection_count++;
}

static size_t packet_bytes_for(const struct node *node) {
    if (!node->bytes_per_second) {
        return MAX_PACKET_BYTES;
    }
    int64_t per_turn = node->bytes_per_second / (SECOND / TURN);
    return min(MAX_PACKET_BYTES, max(MIN_PACKET_BYTES, per_turn));
}

// Uses a node's bandwidth in one direction. Returns when the last byte has passed.
static int64_t occupy(const struct node *node, int64_t *busy_until, size_t length) {
    *busy_until = max(*busy_until, now()) + time_for(length, node->bytes_per_second);
    return *busy_until;
}

static void receive(struct flow *flow) {
    static char buffer[MAX_PACKET_BYTES];
    struct node *sender = &nodes[flow->sender];
    struct node *receiver = &nodes[flow->receiver];
    ssize_t result = read(flow->source, buffer, min(packet_bytes_for(sender), packet_bytes_for(receiver)));
    if (result < 0 && errno == EAGAIN) {
        return;
    }
    size_t length = max(0, result);
    flow->has_read_all = length == 0;

    int64_t sent = occupy(sender, &sender->sending_until, length);
    int64_t received = occupy(receiver, &receiver->receiving_until, length);
    struct packet *packet = malloc(sizeof *packet + length);
    check(packet != NULL, "allocate a packet");
    *packet = (struct packet){.due = max(sent, received) + one_way_delay, .length = length};
    memcpy(packet->bytes, buffer, length);

    if (flow->first) {
        flow->last->next = packet;
    } else {
        flow->first = packet;
    }
    flow->last = packet;
    flow->queued_bytes += length;
}

static void remove_first_packet(struct flow *flow) {
    struct packet *packet = flow->first;
    flow->first = packet->next;
    flow->queued_bytes -= packet->length;
    free(packet);
}

static void abandon(struct flow *flow) {
    while (flow->first) {
        remove_first_packet(flow);
    }
    flow->has_read_all = true;
}

static void deliver_first_packet(struct flow *flow) {
    struct packet *packet = flow->first;
    if (packet->length == 0) {
        // This fails if the receiver has gone already.
        (void)shutdown(flow->sink, SHUT_WR);
        remove_first_packet(flow);
        return;
    }
    size_t left = packet->length - packet->delivered;
    ssize_t sent = send(flow->sink, packet->bytes + packet->delivered, left, MSG_NOSIGNAL);
    if (sent < 0 && errno != EAGAIN) {
        abandon(flow);
        return;
    }
    sent = max(0, sent);
    packet->delivered += sent;
    nodes[flow->receiver].received_from[flow->sender] += sent;
    if (packet->delivered == packet->length) {
        remove_first_packet(flow);
    } else {
        flow->is_sink_full = true;
    }
}

static bool is_over(const struct flow *flow) {
    return flow->has_read_all && !flow->first;
}

static void close_finished_connections(void) {
    for (int index = connection_count - 1; index >= 0; index--) {
        struct flow *flows = connections[index].flows;
        if (is_over(&flows[0]) && is_over(&flows[1])) {
            close(flows[0].source);
            close(flows[0].sink);
            connection_count--;
            connections[index] = connections[connection_count];
        }
    }
}

// What a flow waits for. `poll` ignores a negative file.
struct flow_files {
    struct pollfd source;
    struct pollfd sink;
};

// Fills in the files that a flow waits for, and returns when it must go on without them.
static int64_t watch_flow(const struct flow *flow, bool is_cut, struct flow_files *files) {
    files->source = (struct pollfd){.fd = -1, .events = POLLIN};
    files->sink = (struct pollfd){.fd = -1, .events = POLLOUT};
    int64_t deadline = NEVER;
    if (is_cut) {
        return deadline;
    }
    if (flow->first && flow->is_sink_full) {
        files->sink.fd = flow->sink;
    } else if (flow->first) {
        deadline = flow->first->due;
    }
    if (flow->has_read_all || flow->queued_bytes >= WINDOW_BYTES) {
        return deadline;
    }
    // Reading only one turn ahead keeps a copy from queueing up in front of the node's other connections.
    int64_t turn = max(nodes[flow->sender].sending_until, nodes[flow->receiver].receiving_until) - TURN;
    if (turn > now()) {
        return min(deadline, turn);
    }
    files->source.fd = flow->source;
    return deadline;
}

static void advance_flow(struct flow *flow, bool is_cut, const struct flow_files *files) {
    if (files->source.revents) {
        receive(flow);
    }
    if (files->sink.revents) {
        flow->is_sink_full = false;
    }
    while (!is_cut && flow->first && !flow->is_sink_full && flow->first->due <= now()) {
        deliver_first_packet(flow);
    }
}

static void reset(const struct link *link) {
    for (int index = 0; index < connection_count; index++) {
        if (connections[index].link == link) {
            abandon(&connections[index].flows[0]);
            abandon(&connections[index].flows[1]);
        }
    }
    close_finished_connections();
}

static bool is_node(int64_t number) {
    return number >= 0 && number < node_count;
}

// Returns false if the command is not valid.
static bool execute(const char *command) {
    char verb[16];
    int64_t node;
    int64_t other;
    if (sscanf(command, "%15s %ld %ld", verb, &node, &other) != 3 || !is_node(node)) {
        return false;
    }
    if (strcmp(verb, "limit") == 0 && other >= 0) {
        nodes[node].bytes_per_second = other;
        puts("ok");
        return true;
    }
    if (!is_node(other)) {
        return false;
    }
    if (strcmp(verb, "bytes") == 0) {
        printf("%ld\n", nodes[other].received_from[node]);
        return true;
    }
    struct link *link = &links[node * node_count + other];
    if (strcmp(verb, "cut") == 0) {
        link->is_cut = true;
    } else if (strcmp(verb, "mend") == 0) {
        link->is_cut = false;
    } else if (strcmp(verb, "reset") == 0) {
        reset(link);
    } else {
        return false;
    }
    puts("ok");
    return true;
}

// Waits for something to do, and does it. Returns false at the end of the input.
static bool take_step(void) {
    static struct pollfd files[1 + MAX_NODES * MAX_NODES + 4 * MAX_CONNECTIONS];
    struct pollfd *input = files;
    struct pollfd *listeners = input + 1;
    struct flow_files *flows = (struct flow_files *)(listeners + link_count);
    int flow_count = 2 * connection_count;

    *input = (struct pollfd){.fd = STDIN_FILENO, .events = POLLIN};
    for (int index = 0; index < link_count; index++) {
        listeners[index] = (struct pollfd){.fd = links[index].is_cut ? -1 : links[index].listener, .events = POLLIN};
    }
    int64_t deadline = NEVER;
    for (int index = 0; index < flow_count; index++) {
        const struct connection *connection = &connections[index / 2];
        deadline = min(deadline, watch_flow(&connection->flows[index % 2], connection->link->is_cut, &flows[index]));
    }
    poll_until(files, 1 + link_count + 2 * flow_count, deadline);

    for (int index = 0; index < flow_count; index++) {
        struct connection *connection = &connections[index / 2];
        advance_flow(&connection->flows[index % 2], connection->link->is_cut, &flows[index]);
    }
    close_finished_connections();
    for (int index = 0; index < link_count; index++) {
        if (listeners[index].revents) {
            open_connection(&links[index]);
        }
    }
    if (input->revents) {
        char command[COMMAND_BYTES];
        if (!read_command(command)) {
            return false;
        }
        if (!execute(command)) {
            printf("error: '%s' is no valid command\n", command);
        }
    }
    return true;
}

// `poll` refuses more entries than a process may open files, and the usual limit is 1,024.
static void raise_file_limit(void) {
    struct rlimit limit;
    check(getrlimit(RLIMIT_NOFILE, &limit) == 0, "read the limit on files");
    limit.rlim_cur = limit.rlim_max;
    check(setrlimit(RLIMIT_NOFILE, &limit) == 0, "raise the limit on files");
}

int main(int count, char **arguments) {
    node_count = count - 3;
    if (node_count < 1 || node_count > MAX_NODES) {
        fprintf(stderr, "usage: links ROUND_TRIP_US FIRST_PORT PEER_PORT..., for up to %d nodes\n", MAX_NODES);
        return 2;
    }
    link_count = node_count * node_count;
    one_way_delay = parse_number(arguments[1], 0, 60 * SECOND / US) * US / 2;
    int first_port = parse_number(arguments[2], 1, UINT16_MAX + 1 - link_count);
    for (int node = 0; node < node_count; node++) {
        nodes[node].peer_port = parse_number(arguments[3 + node], 1, UINT16_MAX);
    }
    for (int index = 0; index < link_count; index++) {
        int listener = listen_on(first_port + index);
        links[index] = (struct link){.caller = index / node_count, .target = index % node_count, .listener = listener};
    }
    raise_file_limit();
    be_punctual();
    begin_commands();
    while (take_step()) {
    }
    return 0;
}
