package shim;

import java.io.IOException;
import java.net.DatagramSocket;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;

/**
 * The ports of one test. As in internal/freeport, they are below the ephemeral range, and the UDP port with the same
 * number is the lock. So several runners and other test suites can share a machine.
 */
final class Ports {
    private static final int FIRST = 15_000;
    private static final int END = 32_000;
    private static final int TRIES_MAX = 1_000;

    private final Map<String, Integer> byPurpose = new HashMap<>();
    private final List<DatagramSocket> locks = new ArrayList<>();

    /** Returns the same port for the same purpose, so that a server keeps its address when it restarts. */
    synchronized int get(String purpose) {
        return byPurpose.computeIfAbsent(purpose, unused -> reserve());
    }

    private int reserve() {
        IOException busy = null;
        for (int i = 0; i < TRIES_MAX; i++) {
            int port = ThreadLocalRandom.current().nextInt(FIRST, END);
            try {
                locks.add(new DatagramSocket(port, InetAddress.getLoopbackAddress()));
                new ServerSocket(port, 1, InetAddress.getLoopbackAddress()).close();
                return port;
            } catch (IOException e) {
                busy = e;
            }
        }
        throw new IllegalStateException("no free port from " + FIRST + " to " + END, busy);
    }

    synchronized void close() {
        locks.forEach(DatagramSocket::close);
    }
}
