# Scrape configuration for `tidemark demo` and `tidemark node --single`. For a cluster, list every coordinator and every node.
#
# Always keep the job of the coordinators: only their port has tidemark_condition, which nearly all alerts need.
global:
  scrape_interval: 5s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: tidemark-nodes
    static_configs:
      # Nodes in processes of their own, like "10.0.0.1:7100". A node in the process of a coordinator would count twice.
      - targets: []

  - job_name: tidemark-coordinators
    static_configs:
      - targets: ["127.0.0.1:8100"]
