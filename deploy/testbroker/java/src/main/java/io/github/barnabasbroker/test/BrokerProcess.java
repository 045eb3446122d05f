package io.github.barnabasbroker.test;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.UncheckedIOException;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;

/** A process of {@code barnabas test-broker}, and its control API. The process exits when its standard input is closed, so also with the JVM. */
final class BrokerProcess {
    private static final Gson GSON = new Gson();
    private static Path program; // guarded by the class

    /** The line that the process prints when it serves clients. */
    final JsonObject started;
    private final Process process;

    BrokerProcess(List<String> arguments) throws IOException {
        var command = new ArrayList<>(List.of(program().toString(), "test-broker"));
        command.addAll(arguments);
        process = new ProcessBuilder(command).redirectErrorStream(true).start();
        var output = new BufferedReader(new InputStreamReader(process.getInputStream(), UTF_8));
        var log = new StringBuilder();
        String line;
        while ((line = output.readLine()) != null && !line.startsWith("{")) {
            log.append('\n').append(line);
        }
        if (line == null) {
            throw new IllegalStateException("the broker did not start:" + log);
        }
        started = JsonParser.parseString(line).getAsJsonObject();
        var forwarder = new Thread(() -> output.lines().forEach(l -> System.err.println(l)), "barnabas-log");
        forwarder.setDaemon(true);
        forwarder.start();
    }

    /** Sends a request to the control API. Status 504, a timeout, is an AssertionError: it fails the test. */
    JsonElement call(String method, String path, Object body) {
        try {
            var connection = (HttpURLConnection) URI.create(started.get("control").getAsString() + path).toURL().openConnection(Proxy.NO_PROXY);
            connection.setRequestMethod(method);
            if (body != null) {
                connection.setDoOutput(true);
                try (OutputStream out = connection.getOutputStream()) {
                    out.write(GSON.toJson(body).getBytes(UTF_8));
                }
            }
            int status = connection.getResponseCode();
            String response;
            try (InputStream in = status < 400 ? connection.getInputStream() : connection.getErrorStream()) {
                response = new String(in.readAllBytes(), UTF_8).strip();
            }
            if (status == HttpURLConnection.HTTP_GATEWAY_TIMEOUT) {
                throw new AssertionError(response);
            }
            if (status >= 400) {
                throw status < 500 ? new IllegalArgumentException(response) : new IllegalStateException(response);
            }
            return JsonParser.parseString(response);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    void stop() {
        try {
            process.getOutputStream().close();
        } catch (IOException e) {
            process.destroy();
        }
        process.onExit().join();
    }

    /** Copies the program from the jar to a temporary directory, once in a JVM. */
    private static synchronized Path program() throws IOException {
        if (program != null) {
            return program;
        }
        String os = System.getProperty("os.name");
        String system = os.startsWith("Windows") ? "windows" : os.startsWith("Mac") ? "darwin" : os.equals("Linux") ? "linux" : os;
        String arch = System.getProperty("os.arch").replace("x86_64", "amd64").replace("aarch64", "arm64");
        String name = system.equals("windows") ? "barnabas.exe" : "barnabas";
        try (InputStream content = BrokerProcess.class.getResourceAsStream(system + "-" + arch + "/" + name)) {
            if (content == null) {
                throw new IllegalStateException("the jar has no program for this machine; build it with: make jar PLATFORMS=" + system + "/" + arch);
            }
            Path directory = Files.createTempDirectory("barnabas-program");
            Path file = directory.resolve(name);
            directory.toFile().deleteOnExit();
            file.toFile().deleteOnExit();
            Files.copy(content, file);
            file.toFile().setExecutable(true);
            program = file;
            return file;
        }
    }
}
