/* A mailbox is a socket through which mapd carries datagrams between ranks, on the same connections as their pages. A datagram
 * starts with the ID of the mailbox that it is for. It may be lost, or overtaken by a later one. */
#pragma once
#include "job.h"

#include <sys/socket.h>

enum { MAX_DATAGRAM = 129 << 10 }; /* as in package ctlsock */

/* mailbox_open returns the socket of a new mailbox, and stores its ID, which is not 0. It returns -1 if mapd cannot provide one.
 */
int mailbox_open(uint64_t *id);

/* These return the length of the datagram, or a negated error number, such as EFAULT for a bad part. They end the rank if mapd
 * has closed the mailbox. The flags are those of recvmsg. */
long mailbox_send(int socket, struct iovec *parts, size_t count);
long mailbox_receive(int socket, struct iovec *parts, size_t count, int flags);
