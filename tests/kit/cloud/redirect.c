// A library that is preloaded into a node, and sends its connections to other nodes through links.c. Advertising a proxy's
// address instead would not tell the proxy which node calls.
//
// LINK_PORTS has a pair `PEER_PORT:LINK_PORT` for each node, separated by spaces. Other connections stay as they are.
#define _GNU_SOURCE
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int redirected(int port) {
    const char *pairs = getenv("LINK_PORTS");
    int peer_port;
    int link_port;
    int length;
    while (pairs && sscanf(pairs, "%d:%d%n", &peer_port, &link_port, &length) == 2) {
        if (peer_port == port) {
            return link_port;
        }
        pairs += length;
    }
    return port;
}

int connect(int file, const struct sockaddr *address, socklen_t length) {
    if (address->sa_family != AF_INET) {
        return syscall(SYS_connect, file, address, length);
    }
    struct sockaddr_in link = *(const struct sockaddr_in *)address;
    link.sin_port = htons(redirected(ntohs(link.sin_port)));
    return syscall(SYS_connect, file, &link, sizeof link);
}
