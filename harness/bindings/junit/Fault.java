import java.io.BufferedReader;
import java.io.IOException;
import java.net.UnixDomainSocketAddress;
import java.nio.channels.Channels;
import java.nio.channels.SocketChannel;
import java.nio.charset.StandardCharsets;

/** A fault of Tribunal that lasts until it is closed. It needs Java 16, and tests that run under {@code tribunal up}. */
public final class Fault implements AutoCloseable {
    private final SocketChannel connection;
    private final BufferedReader lines;

    /** Injects faults, which are written as for {@code --nemesis}. */
    public Fault(String faults) throws IOException {
        connection = SocketChannel.open(UnixDomainSocketAddress.of(System.getenv("TRIBUNAL_SOCKET")));
        lines = new BufferedReader(Channels.newReader(connection, StandardCharsets.UTF_8));

        String quoted = faults.replace("\\", "\\\\").replace("\"", "\\\"");
        connection.write(StandardCharsets.UTF_8.encode("{\"faults\": [\"" + quoted + "\"]}\n"));
        try {
            await();
        } catch (IOException error) {
            connection.close();
            throw error;
        }
    }

    /** Repairs the faults, and fails if one has had no effect. */
    @Override
    public void close() throws IOException {
        try (connection) {
            connection.shutdownOutput();
            await();
        }
    }

    /** Reads one group of results. Each line begins with its result. */
    private void await() throws IOException {
        for (String line = lines.readLine(); !"{\"result\":\"done\"}".equals(line); line = lines.readLine()) {
            if (line == null || !line.matches("\\{\"result\":\"(installed|waiting)\".*")) {
                throw new IOException(line == null ? "the cluster has ended" : line);
            }
        }
    }
}
