#!/usr/bin/env bash
# Topic: Locks and leases
# Apache Curator 5.4.0: a process that has lost its lock acquires it again while another one has it.
#
# Expected by most people: acquire returns false while another process has the lock. An
# InterProcessMutex is reentrant, so a long job takes it again in each step, and notices if it has
# lost it.
#
# Observed: the session of the first process expires, as after a long pause or outage. A second
# process gets the lock. acquire still returns true to the first process, at once, and
# isAcquiredInThisProcess, too. Both work at the same time.
#
# Source: internalLock in InterProcessMutex.java only increases a counter if the thread already has
# the lock in its own memory, and a lost session does not change that. Stop the job when a
# ConnectionStateListener reports SUSPENDED or LOST.
#
# The script needs Debian's packages zookeeper (3.8) and libcurator-recipes-java.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

class Finding {
    /** Returns the client of a new process. */
    static CuratorFramework connect(int port) throws InterruptedException {
        String address = "127.0.0.1:" + port;
        CuratorFramework client = CuratorFrameworkFactory.newClient(address, new RetryForever(100));
        client.start();
        client.blockUntilConnected();
        return client;
    }

    static void acquire(String process, InterProcessMutex lock) throws Exception {
        boolean acquired = lock.acquire(2, TimeUnit.SECONDS);
        System.out.println("  " + process + " process gets the lock: " + acquired);
    }

    public static void main(String[] arguments) throws Exception {
        File data = new File("data");
        NIOServerCnxnFactory connections = new NIOServerCnxnFactory();
        connections.configure(new InetSocketAddress("127.0.0.1", 0), 100);
        ZooKeeperServer server = new ZooKeeperServer(data, data, 2000);
        connections.startup(server);
        int port = connections.getLocalPort();
        CuratorFramework client = connect(port);
        InterProcessMutex first = new InterProcessMutex(client, "/job");
        InterProcessMutex second = new InterProcessMutex(connect(port), "/job");

        System.out.println("the first process starts a job");
        acquire("first", first);
        acquire("second", second);
        System.out.println("the session of the first process expires");
        server.closeSession(client.getZookeeperClient().getZooKeeper().getSessionId());
        acquire("second", second);
        System.out.println("the first process is connected again");
        client.create().forPath("/connected");
        acquire("first", first);
        System.out.println("the same, with a new InterProcessMutex");
        acquire("first", new InterProcessMutex(client, "/job"));
        System.exit(0);
    }
}
JAVA
mkdir data
dpkg-query --show libcurator-recipes-java zookeeper
jars=$(printf "/usr/share/java/%s.jar:" curator-{client,framework,recipes} zookeeper \
  zookeeper-jute guava slf4j-api slf4j-nop metrics-core snappy-java netty-all)
output=$(timeout 60 java -cp "$jars" Finding.java)
echo "$output"
expected='the first process starts a job
  first process gets the lock: true
  second process gets the lock: false
the session of the first process expires
  second process gets the lock: true
the first process is connected again
  first process gets the lock: true
the same, with a new InterProcessMutex
  first process gets the lock: false'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
