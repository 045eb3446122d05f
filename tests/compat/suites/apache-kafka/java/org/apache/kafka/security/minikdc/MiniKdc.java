package org.apache.kafka.security.minikdc;

import java.io.File;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Properties;

/** Replaces Apache's class of this name, which needs a directory server in Java: this one runs MIT Kerberos. */
public class MiniKdc {
    private static final String REALM = "EXAMPLE.COM";

    private final Path dir;
    private final int port;
    private Process process;

    public MiniKdc(Properties config, File workDir) throws IOException {
        dir = workDir.toPath().toAbsolutePath();
        try (ServerSocket socket = new ServerSocket(0)) {
            port = socket.getLocalPort();
        }
    }

    public static Properties createConfig() {
        return new Properties();
    }

    public void start() throws Exception {
        Files.createDirectories(dir);
        String address = "127.0.0.1:" + port;
        Files.write(getKrb5conf().toPath(), List.of(
            "[libdefaults]", "default_realm = " + REALM, "udp_preference_limit = 1", "rdns = false", "dns_canonicalize_hostname = false", "dns_lookup_kdc = false",
            "[realms]", REALM + " = {", "kdc = " + address, "}", "[domain_realm]", "localhost = " + REALM));
        Files.write(dir.resolve("kdc.conf"), List.of(
            "[kdcdefaults]", "kdc_listen = \"\"", "kdc_tcp_listen = " + address,
            "[realms]", REALM + " = {", "database_name = " + dir.resolve("principal"), "key_stash_file = " + dir.resolve("stash"),
            "supported_enctypes = aes256-cts:normal aes128-cts:normal", "}"));
        run("kdb5_util", "create", "-s", "-r", REALM, "-P", "master");
        process = program("krb5kdc", "-n", "-r", REALM).start();
        Runtime.getRuntime().addShutdownHook(new Thread(process::destroyForcibly));
        for (int i = 0; !listens(); i++) {
            if (i > 1000 || !process.isAlive()) throw new IllegalStateException("krb5kdc does not listen, see " + dir.resolve("log"));
            Thread.sleep(50);
        }
        System.setProperty("java.security.krb5.conf", getKrb5conf().getPath());
        Class.forName("sun.security.krb5.Config").getMethod("refresh").invoke(null);
    }

    private boolean listens() {
        try (Socket socket = new Socket()) {
            socket.connect(new InetSocketAddress("127.0.0.1", port), 1000);
            return true;
        } catch (IOException e) {
            return false;
        }
    }

    private ProcessBuilder program(String... command) {
        ProcessBuilder builder = new ProcessBuilder(command).redirectErrorStream(true)
            .redirectOutput(ProcessBuilder.Redirect.appendTo(dir.resolve("log").toFile()));
        builder.environment().put("KRB5_CONFIG", getKrb5conf().getPath());
        builder.environment().put("KRB5_KDC_PROFILE", dir.resolve("kdc.conf").toString());
        return builder;
    }

    private void run(String... command) throws IOException {
        try {
            int code = program(command).start().waitFor();
            if (code != 0) throw new IOException(command[0] + " ended with " + code + ", see " + dir.resolve("log"));
        } catch (InterruptedException e) {
            throw new IOException(e);
        }
    }

    /** Adds principals with random keys, and writes these into a key table. */
    public void createPrincipal(File keytab, List<String> principals) throws IOException {
        if (keytab.length() == 0) Files.deleteIfExists(keytab.toPath()); // a temporary file that the test made for its name
        for (String principal : principals) {
            run("kadmin.local", "-r", REALM, "-q", "addprinc -randkey " + principal);
            run("kadmin.local", "-r", REALM, "-q", "ktadd -norandkey -k " + keytab.getAbsolutePath() + " " + principal);
        }
    }

    public String getRealm() {
        return REALM;
    }

    public String getHost() {
        return "localhost";
    }

    public int getPort() {
        return port;
    }

    public File getKrb5conf() {
        return dir.resolve("krb5.conf").toFile();
    }

    public void stop() {
        if (process != null) process.destroyForcibly();
        System.clearProperty("java.security.krb5.conf");
    }
}
