#!/usr/bin/env bash
# Topic: Locks and leases
# Apache Curator 5.4.0: a process that has given up at a barrier still counts as present.
#
# Expected by most people: a DistributedDoubleBarrier for three members opens when three are there.
# enter with a timeout returns false if they do not come in time. Then the process does something
# else, and the barrier waits for three others.
#
# Observed: after one process has given up, the barrier opens for the next two. enter returns true
# for both, so they start the common work with a member missing. That lasts for as long as the first
# process is connected to ZooKeeper.
#
# Source: enter in DistributedDoubleBarrier.java creates a node for the process, and does not delete
# it after a timeout (pull request 270). Call leave(0, TimeUnit.SECONDS) if enter returns false.
#
# The script needs Debian's packages zookeeper (3.8) and libcurator-recipes-java.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.barriers.DistributedDoubleBarrier;
import org.apache.curator.retry.RetryOneTime;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

class Finding {
    /** Returns the barrier of a new process, which has its own connection to ZooKeeper. */
    static DistributedDoubleBarrier join(int port, String path) {
        String address = "127.0.0.1:" + port;
        CuratorFramework client = CuratorFrameworkFactory.newClient(address, new RetryOneTime(100));
        client.start();
        return new DistributedDoubleBarrier(client, path, 3);
    }

    static CompletableFuture<Boolean> enter(DistributedDoubleBarrier barrier) {
        return CompletableFuture.supplyAsync(() -> {
            try {
                return barrier.enter(5, TimeUnit.SECONDS);
            } catch (Exception e) {
                throw new IllegalStateException(e);
            }
        });
    }

    /** Has two processes enter a barrier for three, and prints whether it opens for them. */
    static void enterTwo(int port, String path) throws Exception {
        CompletableFuture<Boolean> second = enter(join(port, path));
        CompletableFuture<Boolean> third = enter(join(port, path));
        System.out.println("  it opens for two others: " + second.get() + ", " + third.get());
    }

    public static void main(String[] arguments) throws Exception {
        File data = new File("data");
        NIOServerCnxnFactory server = new NIOServerCnxnFactory();
        server.configure(new InetSocketAddress("127.0.0.1", 0), 100);
        server.startup(new ZooKeeperServer(data, data, 2000));
        int port = server.getLocalPort();

        System.out.println("barrier for three, nobody was there before");
        enterTwo(port, "/new");

        System.out.println("barrier for three, one process gives up");
        System.out.println("  it opens for the first: " + enter(join(port, "/used")).get());
        enterTwo(port, "/used");

        System.out.println("barrier for three, one process gives up and calls leave");
        DistributedDoubleBarrier first = join(port, "/left");
        System.out.println("  it opens for the first: " + enter(first).get());
        first.leave(0, TimeUnit.SECONDS);
        enterTwo(port, "/left");
        System.exit(0);
    }
}
JAVA
mkdir data
dpkg-query --show libcurator-recipes-java zookeeper
jars=$(printf "/usr/share/java/%s.jar:" curator-{client,framework,recipes} zookeeper \
  zookeeper-jute guava slf4j-api slf4j-nop metrics-core snappy-java netty-all)
output=$(java -cp "$jars" Finding.java)
echo "$output"
expected='barrier for three, nobody was there before
  it opens for two others: false, false
barrier for three, one process gives up
  it opens for the first: false
  it opens for two others: true, true
barrier for three, one process gives up and calls leave
  it opens for the first: false
  it opens for two others: false, false'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
