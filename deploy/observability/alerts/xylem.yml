# Prometheus alerting rules. For the response to each alert, see "Alerts" in docs/operate/monitoring.md.
groups:
  - name: xylem
    rules:
      - alert: XylemSiteWithoutAgent
        expr: max by (leaf) (xylem_claims) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Site {{ $labels.leaf }} has no connected agent, so its nodes are unreachable.

      # Root proxies that shut down gracefully are not counted as lost.
      - alert: XylemRootProxyLost
        expr: max by (proxy) (xylem_root_proxy_missing) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Root proxy {{ $labels.proxy }} disconnected without a graceful shutdown and has not returned.

      # This counts only infrastructure failures, not user errors or connections that a node refused.
      # Agents also count dials, so xylem_registry_connected is used to select root proxies.
      - alert: XylemDialsFail
        expr: |-
          sum(increase(xylem_dials_total{outcome=~"timed-out|unreachable|overloaded|tunnel-lost"}[5m]) and on (job, instance) xylem_registry_connected) > 5
            and
          sum(increase(xylem_dials_total{outcome=~"timed-out|unreachable|overloaded|tunnel-lost"}[5m]) and on (job, instance) xylem_registry_connected)
            > 0.05 * sum(increase(xylem_dials_total[5m]) and on (job, instance) xylem_registry_connected)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: More than 5 % of dials are failing.

      - alert: XylemCertificateEnds
        expr: xylem_certificate_expiry_seconds < 900
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The certificate of {{ $labels.instance }} expires within 15 minutes and is not being renewed. Its connections close when it expires.

      # A rotation waits for every machine, even those that are switched off for weeks.
      - alert: XylemCaExpiring
        expr: min(xylem_ca_expiry_seconds) < 180 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The root CA has {{ $value | humanizeDuration }} left. Rotate it before it expires, or every machine must join again.

      - alert: XylemStoreAway
        expr: xylem_store_reachable == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Registry {{ $labels.instance }} cannot reach the store. Logins and joins fail.

      - alert: XylemRegistryAway
        expr: xylem_registry_connected == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Root proxy {{ $labels.instance }} cannot reach any registry. New dials fail after 15 minutes without one.

      - alert: XylemRegistryDown
        expr: max by (address) (xylem_registry_down) == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: The registry at {{ $labels.address }} is unreachable or not ready.

      - alert: XylemStoreMemberDown
        expr: max by (address) (xylem_store_member_down) == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: The etcd member at {{ $labels.address }} does not serve requests. etcd stops working once half of its members have failed.

      - alert: XylemStoreUnwritable
        expr: xylem_store_problem == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The store of registry {{ $labels.instance }} rejects writes ({{ $labels.cause }}). Logins, joins and revocations fail.

      - alert: XylemStoreRolledBack
        expr: xylem_store_rolled_back == 1
        labels: { severity: critical }
        annotations:
          summary: The store of registry {{ $labels.instance }} was rolled back. Access that was withdrawn may be back.

      - alert: XylemChangeUnconfirmed
        expr: max by (proxy) (xylem_change_unconfirmed) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Root proxy {{ $labels.proxy }} has not confirmed a change. It may still allow access that was withdrawn.

      - alert: XylemAuditUnwritable
        expr: xylem_audit_writable == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The audit file of {{ $labels.instance }} cannot be written. On a registry, logins, joins and revocations fail.

      - alert: XylemRecordingsUnwritable
        expr: xylem_recordings_writable == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Root proxy {{ $labels.instance }} cannot write recordings, and refuses sessions that must be recorded.

      - alert: XylemRecordingQuotaLow
        expr: xylem_recordings_quota_used >= 0.8
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: A user or site has nearly used up its recording quota at {{ $labels.instance }}, after which its recorded sessions are refused.

      - alert: XylemDatabaseRevocationUnconfirmed
        expr: max(xylem_databases_unconfirmed_revocations) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: A database server has not confirmed a revocation, so a personal account may still have access. xylem doctor names the database.

      - alert: XylemStorageFails
        expr: xylem_storage_healthy == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Uploads from {{ $labels.instance }} to the bucket are failing. New audit events and recordings exist only on its disk.

      - alert: XylemStorageLostData
        expr: increase(xylem_storage_losses_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: Data ({{ $labels.kind }}) was deleted from {{ $labels.instance }} before it reached the bucket.

      # The second condition excludes other programs that export the same standard metrics.
      - alert: XylemFileDescriptorsLow
        expr: process_open_fds / process_max_fds >= 0.8 and on (job, instance) target_info{service_name=~"xylem-.+"}
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors, and refuses new connections near the limit.'

      - alert: XylemBackupFails
        expr: xylem_backup_healthy == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Scheduled backups of registry {{ $labels.instance }} are failing.

      # ACME renews with a third of the lifetime left. The second condition allows short-lived certificates.
      - alert: XylemWebCertificateExpiring
        expr: xylem_web_certificate_expiry_seconds < 14 * 86400 and xylem_web_certificate_expiry_seconds < xylem_web_certificate_lifetime_seconds / 6
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The certificate for browsers at {{ $labels.instance }} has {{ $value | humanizeDuration }} left and has not been renewed.

      - alert: XylemAcmeFailing
        expr: max by (name) (xylem_acme_consecutive_failures) >= 3
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: ACME orders for {{ or $labels.name "all host names" }} failed {{ $value }} times in a row.
