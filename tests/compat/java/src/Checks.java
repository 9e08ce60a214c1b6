import java.io.FileInputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;

/** Prints one line per check and a total, and exits with a non-zero status on any failure. */
final class Checks {
    interface Body {
        void run() throws Exception;
    }

    private static final int TIMEOUT_S = 120;

    private int passed;
    private int failed;

    void check(String name, Body body) {
        try {
            body.run();
            passed++;
            System.out.println("ok   " + name);
        } catch (Exception | AssertionError error) {
            failed++;
            String reason = cause(error).toString().replace('\n', ' ');
            System.out.println("FAIL " + name + ": " + reason.substring(0, Math.min(400, reason.length())));
        }
    }

    int finish() {
        System.out.println(passed + " passed, " + failed + " failed");
        return failed == 0 ? 0 : 1;
    }

    static void equal(Object actual, Object expected, String what) {
        if (!Objects.equals(actual, expected)) throw new AssertionError(what + " is " + actual + ", not " + expected);
    }

    /** Fails unless the call throws this exception, which represents the protocol error. */
    static void assertRejected(Class<? extends Exception> expected, Callable<?> call) throws Exception {
        try {
            call.call();
        } catch (Exception error) {
            if (expected.isInstance(cause(error))) return;
            throw error;
        }
        throw new AssertionError("no " + expected.getSimpleName());
    }

    /**
     * Applies a change that the client may retry if a broker is killed before it responds. The
     * retry then fails with `alreadyApplied`.
     */
    static void applyChange(Class<? extends Exception> alreadyApplied, Callable<?> call) throws Exception {
        try {
            call.call();
        } catch (Exception error) {
            if (!Sample.KILLS || !alreadyApplied.isInstance(cause(error))) throw error;
        }
    }

    /**
     * Retries until the condition holds or time runs out, because metadata may lag behind a
     * response.
     */
    static void eventually(String what, Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + TIMEOUT_S * 1_000_000_000L;
        while (!condition.call()) {
            if (System.nanoTime() > deadline) throw new AssertionError("not within " + TIMEOUT_S + " s: " + what);
            Thread.sleep(50);
        }
    }

    private static Throwable cause(Throwable error) {
        return error instanceof ExecutionException && error.getCause() != null ? error.getCause() : error;
    }

    /**
     * Returns client properties, including the credentials in the file COMPAT_CONFIG for a secured
     * broker.
     */
    static Map<String, Object> withCredentials(Map<String, Object> settings) {
        Map<String, Object> all = new HashMap<>(settings);
        String file = System.getenv("COMPAT_CONFIG");
        if (file == null) return all;
        var credentials = new Properties();
        try (var in = new FileInputStream(file)) {
            credentials.load(in);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        credentials.forEach((key, value) -> all.putIfAbsent(key.toString(), value));
        return all;
    }

    /** Returns the value after `--name`, else the environment variable, else the default. */
    static String argument(String[] args, String name, String fallback) {
        for (int i = 0; i + 1 < args.length; i++) {
            if (args[i].equals("--" + name)) return args[i + 1];
        }
        return Objects.requireNonNullElse(System.getenv(name.toUpperCase()), fallback);
    }
}
