import static org.junit.Assert.assertEquals;

import java.net.HttpURLConnection;
import java.net.URI;
import org.junit.Test;

/** An example of faults from a test with JUnit. */
public class LedgerTest {
    private static int limit() throws Exception {
        URI address = URI.create("http://" + System.getenv("TRIBUNAL_HOST_LEDGER") + ":7000/limit");
        return ((HttpURLConnection) address.toURL().openConnection()).getResponseCode();
    }

    @Test
    public void theLedgerIsBusy() throws Exception {
        try (Fault busy = new Fault("request:status=429:path=/limit")) {
            assertEquals(429, limit());
        }
        assertEquals(200, limit());
    }
}
