# For prometheus.yml: every node by the port of its HTTP API.
rule_files:
  - rules.yml
scrape_configs:
  - job_name: posthouse
    # From elsewhere, or with admin_loopback = "token": a credential made by
    #   posthouse admin token --name prometheus --read-only --ttl 365d -o name > /etc/prometheus/posthouse.token
    # on one node: it is good on every node of its cluster.
    authorization:
      credentials_file: /etc/prometheus/posthouse.token
    scheme: https
    # 8443 is http_tls in the image and the chart. After `cluster create` it is the agents' port, which serves no metrics:
    # open http_tls, use that port, and name the cluster's ca.pem under tls_config (docs/operating/monitoring.md).
    static_configs:
      - targets: ["n1.example.org:8443", "n2.example.org:8443", "n3.example.org:8443"]
        # With several clusters, list each one apart under its own name: PosthouseMapsDiffer groups by this label.
        # labels: {cluster: production}
