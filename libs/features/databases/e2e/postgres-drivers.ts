/** Programs that use PostgreSQL drivers. Each takes its connection from the PG* variables and prints its results. */

export const PSYCOPG = String.raw`
import psycopg
with psycopg.connect(autocommit=True) as c:
    c.execute("CREATE TEMP TABLE t (n int)")
    with c.cursor().copy("COPY t FROM STDIN") as copy:
        copy.write("1\n2\n")
    with c.pipeline():
        c.cursor().executemany("INSERT INTO t VALUES (%s)", [(n,) for n in range(100)])
    value = bytes(range(250)) * 400_000
    print(c.execute("SELECT sum(n) FROM t").fetchone()[0], c.execute("SELECT %b", [value], binary=True).fetchone()[0] == value)
`;

export const JDBC = String.raw`
public class Main {
  public static void main(String[] args) throws Exception {
    var url = "jdbc:postgresql://127.0.0.1:" + System.getenv("PGPORT") + "/shop";
    try (var c = java.sql.DriverManager.getConnection(url, System.getenv("PGUSER"), System.getenv("PGPASSWORD"))) {
      c.setAutoCommit(false);
      c.createStatement().execute("CREATE TEMP TABLE t (n int)");
      var insert = c.prepareStatement("INSERT INTO t VALUES (?)");
      for (int n = 0; n < 1000; n++) { insert.setInt(1, n); insert.addBatch(); }
      insert.executeBatch();
      var pg = c.unwrap(org.postgresql.PGConnection.class);
      pg.getCopyAPI().copyIn("COPY t FROM STDIN", new java.io.StringReader("7\n"));
      var select = c.prepareStatement("TABLE t");
      select.setFetchSize(100);
      int sum = 0;
      for (var rows = select.executeQuery(); rows.next(); ) sum += rows.getInt(1);
      var object = pg.getLargeObjectAPI().open(pg.getLargeObjectAPI().createLO());
      object.write(new byte[5]);
      System.out.println(sum + " " + object.size());
    }
  }
}
`;

export const PGX = `
package main

import ("context"; "fmt"; "github.com/jackc/pgx/v5")

func must[T any](value T, err error) T {
  if err != nil { panic(err) }
  return value
}

func main() {
  ctx := context.Background()
  c, other := must(pgx.Connect(ctx, "")), must(pgx.Connect(ctx, ""))
  must(c.Exec(ctx, "CREATE TEMP TABLE t (n int); LISTEN news"))
  must(c.CopyFrom(ctx, pgx.Identifier{"t"}, []string{"n"}, pgx.CopyFromRows([][]any{{1}, {2}})))
  batch := &pgx.Batch{}
  for n := range 100 { batch.Queue("INSERT INTO t VALUES ($1)", n) }
  must(0, c.SendBatch(ctx, batch).Close())
  deleted := must(c.Exec(ctx, "DELETE FROM t"))
  must(other.Exec(ctx, "NOTIFY news, 'hello'"))
  fmt.Println(deleted, must(c.WaitForNotification(ctx)).Payload)
}
`;
