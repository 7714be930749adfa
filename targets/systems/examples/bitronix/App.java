// POST /txn runs a transaction over two PostgreSQL servers, through the transaction manager Bitronix.
// Usage: App IP RECOVERY_SECONDS DATABASE_IP DATABASE_IP

import bitronix.tm.BitronixTransactionManager;
import bitronix.tm.TransactionManagerServices;
import bitronix.tm.resource.jdbc.PoolingDataSource;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Map;
import java.util.StringJoiner;
import java.util.concurrent.Executors;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

public class App {
    /** A step of a transaction, such as ["w", 1, 5] or ["r", 1, null]. */
    static final Pattern STEP = Pattern.compile("\"(r|w)\", ?(\\d+), ?(\\d+|null)");
    /** A read locks its key too, so that transactions are serializable across both servers. */
    static final String UPSERT = "insert into kv values (%s, %s) on conflict (k) do update set v = %s.v returning v";
    static final PoolingDataSource[] DATABASES = new PoolingDataSource[2];

    public static void main(String[] args) throws IOException {
        TransactionManagerServices.getConfiguration().setServerId("app").setDisableJmx(true)
            .setBackgroundRecoveryIntervalSeconds(Integer.parseInt(args[1]));
        for (int number = 0; number < DATABASES.length; number++) {
            DATABASES[number] = connect("db" + (number + 1), args[2 + number]);
        }
        TransactionManagerServices.getTransactionManager();

        HttpServer server = HttpServer.create(new InetSocketAddress(args[0], 7000), 64);
        server.setExecutor(Executors.newCachedThreadPool());
        server.createContext("/txn", App::serve);
        server.start();
    }

    static PoolingDataSource connect(String name, String address) {
        PoolingDataSource database = new PoolingDataSource();
        database.setClassName("org.postgresql.xa.PGXADataSource");
        database.setUniqueName(name);
        database.setMinPoolSize(1);
        database.setMaxPoolSize(8);
        database.getDriverProperties().putAll(
            Map.of("serverName", address, "user", "postgres", "databaseName", "postgres", "sslMode", "disable"));
        database.init();
        return database;
    }

    /** Answers 409 if the transaction has certainly failed, and 500 if its commit has. */
    static void serve(HttpExchange http) throws IOException {
        BitronixTransactionManager manager = TransactionManagerServices.getTransactionManager();
        int status = 409;
        String body;
        try {
            manager.begin();
            body = execute(new String(http.getRequestBody().readAllBytes()));
            status = 500;
            manager.commit();
            status = 200;
        } catch (Exception failure) {
            body = failure.toString();
            try {
                manager.rollback();
            } catch (Exception hasEnded) {
                // A commit that fails ends the transaction.
            }
        }
        http.sendResponseHeaders(status, body.getBytes().length);
        http.getResponseBody().write(body.getBytes());
        http.close();
    }

    /** Returns the steps with the values that they have read. Even keys are on the first server. */
    static String execute(String steps) throws SQLException {
        StringJoiner results = new StringJoiner(",", "[", "]");
        for (Matcher step = STEP.matcher(steps); step.find();) {
            String key = step.group(2);
            String source = step.group(1).equals("w") ? "excluded" : "kv";
            try (Connection connection = DATABASES[Integer.parseInt(key) % 2].getConnection();
                 Statement statement = connection.createStatement()) {
                ResultSet row = statement.executeQuery(String.format(UPSERT, key, step.group(3), source));
                row.next();
                results.add(String.format("[\"%s\",%s,%s]", step.group(1), key, row.getString(1)));
            }
        }
        return results.toString();
    }
}
