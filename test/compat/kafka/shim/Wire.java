package shim;

import java.io.DataInputStream;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.ByteBuffer;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.SaslAuthenticateRequest;
import org.apache.kafka.common.requests.SaslHandshakeRequest;

/** Single requests on a plain socket. An admin client would choose the broker itself, and costs more to start. */
final class Wire {
    static final String USER = "shim";
    static final String PASSWORD = "shim";

    private interface Work {
        void run() throws IOException;
    }

    static AbstractResponse exchange(Socket socket, AbstractRequest request) throws IOException {
        var header = new RequestHeader(request.apiKey(), request.version(), USER, 1);
        ByteBuffer body = request.serializeWithHeader(header);
        socket.getOutputStream()
            .write(ByteBuffer.allocate(4 + body.remaining()).putInt(body.remaining()).put(body).array());
        var in = new DataInputStream(socket.getInputStream());
        return AbstractResponse.parseResponse(ByteBuffer.wrap(in.readNBytes(in.readInt())), header);
    }

    static Socket login(int port, String user) throws IOException {
        var socket = new Socket(InetAddress.getLoopbackAddress(), port);
        socket.setTcpNoDelay(true);
        byte[] plain = ("\0" + user + "\0" + PASSWORD).getBytes();
        exchange(socket, new SaslHandshakeRequest(new SaslHandshakeRequestData().setMechanism("PLAIN"), (short) 1));
        exchange(socket, new SaslAuthenticateRequest(new SaslAuthenticateRequestData().setAuthBytes(plain), (short) 1));
        return socket;
    }

    /** Accepts plaintext connections, and passes each on to the target port, logged in as the user. */
    static ServerSocket relay(int port, int target, String user) throws IOException {
        var listener = new ServerSocket(port, 0, InetAddress.getLoopbackAddress());
        untilClosed(() -> {
            while (true) {
                Socket client = listener.accept();
                untilClosed(() -> forward(client, target, user));
            }
        });
        return listener;
    }

    private static void forward(Socket client, int target, String user) throws IOException {
        try (client; Socket broker = login(target, user)) {
            client.setTcpNoDelay(true);
            untilClosed(() -> {
                try (broker) {
                    client.getInputStream().transferTo(broker.getOutputStream());
                }
            });
            broker.getInputStream().transferTo(client.getOutputStream());
        }
    }

    private static void untilClosed(Work work) {
        new Thread(() -> {
            try {
                work.run();
            } catch (IOException closed) {
                // The other side has gone. The client sees its connection close, as it would without the relay.
            }
        }, "relay").start();
    }
}
