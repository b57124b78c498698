// URL and CA of a cluster, and code for clients. The timeouts are those that `start/connect.md` in the book explains.

import { shell } from "../format.js";
import { logins } from "../redis.js";
import { local, update } from "../state.js";
import { card, choice, copyable, empty, html, nothing } from "../ui.js";
import { urlOf } from "./clusters.js";

// Functions from `{ url, hasCa, isCluster, name }` to code. `name`: the host, if the client has to send it in TLS. A line that is `false` is left out.
const CLIENTS = {
  "redis-cli": ({ url, hasCa, isCluster, name }) => [
    shell("redis-cli", isCluster && "-c", "-u", url, hasCa ? ["--cacert", "ca.pem"] : [], name ? ["--sni", name] : []),
  ],
  Python: ({ url, hasCa, isCluster }) => [
    "# pip install redis",
    "import redis",
    "from redis.backoff import ExponentialBackoff",
    "from redis.retry import Retry",
    "",
    `client = redis.${isCluster ? "RedisCluster" : "Redis"}.from_url(`,
    `    "${url}",`,
    hasCa && '    ssl_ca_certs="ca.pem",',
    "    socket_connect_timeout=1,",
    "    socket_timeout=3,",
    "    retry=Retry(ExponentialBackoff(), 10),",
    ")",
    'print(client.incr("visits"))',
  ],
  "Node.js": ({ url, hasCa, isCluster, name }) => [
    "// npm install ioredis",
    hasCa && 'import fs from "node:fs";',
    'import Redis from "ioredis";',
    "",
    `const url = "${url}";`,
    url.startsWith("rediss") && `const tls = { ${[hasCa && 'ca: fs.readFileSync("ca.pem")', name && `servername: "${name}"`].filter(Boolean).join(", ")} };`,
    `const options = { ${url.startsWith("rediss") ? "tls, " : ""}connectTimeout: 2000, socketTimeout: 3000 };`,
    isCluster && "const { username, password } = new URL(url);",
    isCluster
      ? "const client = new Redis.Cluster([url], { redisOptions: { ...options, username, password } });"
      : "const client = new Redis(url, { ...options, retryStrategy: () => 200 });",
    'console.log(await client.incr("visits"));',
  ],
  Go: ({ url, hasCa, isCluster }) => [
    "// go get github.com/redis/go-redis/v9",
    `options, err := redis.${isCluster ? "ParseClusterURL" : "ParseURL"}("${isCluster ? url.replace(/\/0$/, "") : url}")`,
    "if err != nil {\n\tlog.Fatal(err)\n}",
    hasCa && 'ca, err := os.ReadFile("ca.pem")\nif err != nil {\n\tlog.Fatal(err)\n}',
    hasCa && "options.TLSConfig.RootCAs = x509.NewCertPool()\noptions.TLSConfig.RootCAs.AppendCertsFromPEM(ca)",
    `client := redis.${isCluster ? "NewClusterClient" : "NewClient"}(options)`,
    'fmt.Println(client.Incr(context.Background(), "visits").Result())',
  ],
  Java: ({ url, hasCa, isCluster }) => [
    "// io.lettuce:lettuce-core",
    `var client = ${isCluster ? "RedisClusterClient" : "RedisClient"}.create("${url}");`,
    `client.setOptions(${isCluster ? "ClusterClientOptions" : "ClientOptions"}.builder()`,
    hasCa && '    .sslOptions(SslOptions.builder().trustManager(new File("ca.pem")).build())',
    "    .timeoutOptions(TimeoutOptions.enabled(Duration.ofSeconds(10)))",
    isCluster && "    .validateClusterNodeMembership(false)",
    isCluster && "    .topologyRefreshOptions(ClusterTopologyRefreshOptions.builder()",
    isCluster && "        .enableAllAdaptiveRefreshTriggers().enablePeriodicRefresh().build())",
    "    .build());",
    'System.out.println(client.connect().sync().incr("visits"));',
  ],
};

export function connectTab(cluster) {
  if (!cluster.url) return card("URL", empty("This cluster has no URL", "The operator has to check [clients] in the configuration of the control plane."));
  const shown = local("connect", { client: "redis-cli" });
  const login = logins.get(cluster.id);
  // A known password is copied, but not shown.
  const withLogin = (url) => (login
    ? [urlOf({ url }, login), urlOf({ url }, { ...login, password: "********" })]
    : Array(2).fill(urlOf({ url }, { user: "default", password: "PASSWORD" })));
  const [url, masked] = withLogin(cluster.url);
  const name = cluster.url === cluster.sni_url && cluster.url.match(/\/\/([^:]+)/)[1];
  const code = (url) => CLIENTS[shown.client]({ url, hasCa: Boolean(cluster.ca_pem), isCluster: cluster.spec.mode === "cluster", name })
    .filter((line) => line !== false).join("\n");
  const clients = Object.fromEntries(Object.keys(CLIENTS).map((name) => [name, name]));
  const advice = login ? "What you copy has the password." : "Put in the password of the user. If it is lost, replace it under Users.";
  const sharing = name ? html`<p>The port is shared with other clusters, so clients have to send the host name in TLS (SNI), as the code below does.</p>` : nothing;
  return html`${card("URL", html`<p>It stays the same through failovers and moves. ${advice}</p>${copyable("URL", url, masked)}${sharing}`)}
    ${cluster.reader_url
      ? card("Reader URL", html`<p>It leads to a replica, or to the primary if there is none, and refuses writes.</p>${copyable("reader URL", ...withLogin(cluster.reader_url))}`)
      : nothing}
    ${cluster.ca_pem ? authority(cluster) : nothing}
    ${card("Code", copyable("code", code(url), code(masked)), choice("Client", clients, shown.client, (client) => update(shown, { client })))}`;
}

function authority({ name, tenant, ca_pem }) {
  const href = `data:application/x-pem-file,${encodeURIComponent(ca_pem)}`;
  const content = html`<p>Clients have to trust it. Download it, or run:</p>
    ${copyable("command for the CA", `${shell("tenure", "cluster", "ca", name, "--tenant", tenant)} > ca.pem`)}`;
  return card("Certificate authority", content, html`<a class="button" href=${href} download="ca.pem">Download ca.pem</a>`);
}
