# Prometheus configuration for a cluster of Kelpie nodes. compose.yaml uses it unchanged. For your
# own machines, list the nodes in static_configs.
global:
  scrape_interval: 15s # the alerts need 30s or less
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  # One job for each cluster. Its name must begin with kelpie.
  - job_name: kelpie
    # For containers: all addresses of the service name.
    dns_sd_configs:
      - {names: [node], type: A, port: 9746, refresh_interval: 10s}
    # For machines: after the installation, nodes listen only on loopback. Set "http" to an
    # address that Prometheus can reach and others cannot.
    # static_configs:
    #   - targets: [10.0.0.11:9746, 10.0.0.12:9746, 10.0.0.13:9746]
    # /metrics needs no token, and nodes with http_cert serve it in plain HTTP too. To use TLS:
    # scheme: https
    # tls_config:
    #   server_name: kelpie.example.com # a name in the certificate
    #   ca_file: /etc/prometheus/kelpie-ca.pem # only for a private CA
    # All nodes of a queue report the same numbers for it, so the next job stores them from a few.
    # kelpie_queue_paused stays: by it an alert finds the queues that those few do not serve.
    metric_relabel_configs:
      - {source_labels: [__name__], regex: kelpie_queue_paused, target_label: __tmp_keep, replacement: "yes"}
      - {source_labels: [__name__, __tmp_keep], regex: "kelpie_queue_.+;", action: drop}
      - {regex: __tmp_keep, action: labeldrop}

  # The numbers of the queues. This name must not begin with kelpie, or its nodes would count twice.
  - job_name: queues-of-kelpie
    # For containers: the service name leads to a node that runs.
    # For machines: list three nodes of each queue, so that two may be down. Repeat scheme and tls_config.
    static_configs:
      - targets: ["node:9746"]
    metric_relabel_configs:
      - {source_labels: [__name__], regex: kelpie_queue_.+, action: keep}
      - {source_labels: [__name__], regex: kelpie_queue_paused, action: drop}
      - {target_label: job, replacement: kelpie} # the name of the first job
