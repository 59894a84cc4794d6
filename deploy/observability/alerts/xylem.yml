# Rules for Prometheus. What to look at and to do when one fires: docs/operate/monitoring.md, "Alerts".
groups:
  - name: xylem
    rules:
      - alert: XylemSiteWithoutAgent
        expr: max by (leaf) (xylem_claims) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: No agent of {{ $labels.leaf }} is connected, so nothing there can be reached.

      # Root proxies that were stopped in order are not counted as lost.
      - alert: XylemRootProxyLost
        expr: max(increase(xylem_root_proxies_lost_total[1h])) > 0 and max(xylem_root_proxies) < max(max_over_time(xylem_root_proxies[1h]))
        labels: { severity: critical }
        annotations:
          summary: A root proxy went without a word and has not come back.

      # Dials that failed through no fault of their users, nor of the program on the node.
      # Agents count dials too; only root proxies have xylem_registry_connected.
      - alert: XylemDialsFail
        expr: |-
          sum(increase(xylem_dials_total{outcome=~"timed-out|unreachable|overloaded|tunnel-lost"}[5m]) and on (job, instance) xylem_registry_connected) > 5
            and
          sum(increase(xylem_dials_total{outcome=~"timed-out|unreachable|overloaded|tunnel-lost"}[5m]) and on (job, instance) xylem_registry_connected)
            > 0.05 * sum(increase(xylem_dials_total[5m]) and on (job, instance) xylem_registry_connected)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: More than 5 % of all dials fail.

      - alert: XylemCertificateEnds
        expr: xylem_certificate_expiry_seconds < 900
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The certificate of {{ $labels.instance }} ends soon and is not renewed. Its connections end with it.

      - alert: XylemStoreAway
        expr: xylem_store_reachable == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Registry {{ $labels.instance }} does not reach the store. Nobody can log in, and no machine can join.

      - alert: XylemRegistryAway
        expr: xylem_registry_connected == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Root proxy {{ $labels.instance }} reaches no registry. It refuses dials after 15 minutes of that.

      - alert: XylemStoreUnwritable
        expr: xylem_store_problem == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The store of registry {{ $labels.instance }} refuses writes ({{ $labels.cause }}). Logins, renewals and revocations fail.

      - alert: XylemAuditUnwritable
        expr: xylem_audit_writable == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The audit file of {{ $labels.instance }} cannot be written. At a registry, logins, renewals and revocations fail.

      - alert: XylemBackupFails
        expr: xylem_backup_healthy == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Scheduled backups of registry {{ $labels.instance }} fail.
