import org.apache.kafka.connect.cli.ConnectDistributed;
import org.eclipse.jetty.util.component.AbstractLifeCycle;
import org.eclipse.jetty.util.thread.ShutdownThread;

/**
 * Runs a Kafka Connect worker without Jetty's shutdown hook.
 *
 * <p>On SIGTERM, Connect's hook and Jetty's both stop the REST server. If Jetty's arrives second, it destroys the server
 * before the thread pool has stopped, and Connect's hook then waits for that pool forever. Connect's hook alone stops
 * everything.
 */
public final class Launcher {
    public static void main(String[] arguments) {
        // Jetty installs its hook when its list stops being empty, so this entry must stay registered.
        ShutdownThread.register(new AbstractLifeCycle() {});
        if (!Runtime.getRuntime().removeShutdownHook(ShutdownThread.getInstance())) {
            throw new IllegalStateException("Jetty did not install its shutdown hook; check whether this launcher is still needed");
        }
        ConnectDistributed.main(arguments);
    }
}
