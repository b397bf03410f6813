# The manual as a site. `make docs` builds it with Zensical.
site_name: pytest-rmqha
site_description: Test a highly available RabbitMQ stack under real faults
site_dir: build/site
# The site then also works from a folder, without a server.
use_directory_urls: false
theme:
  font: false
  features: [content.code.copy, navigation.sections, navigation.footer, search.highlight]
plugins: [search, offline]
nav:
  - index.md
  - tutorial.md
  - concepts.md
  - troubleshooting.md
  - limits.md
  - Guides:
      - deployments.md
      - kubernetes.md
      - fix.md
      - howto-2016.md
      - rollouts.md
      - ci.md
      - upgrading.md
      - from-mirrored-to-quorum.md
      - servers.md
      - own-client.md
      - applications.md
      - campaigns.md
      - agreement.md
      - draining-an-isolated-node.md
      - empty-disk.md
      - writing-a-scenario.md
  - Reference:
      - commands.md
      - options.md
      - results.md
      - gate.md
      - scenarios.md
      - rules.md
      - configuration.md
      - reference-stack.md
      - copy.md
      - known-behaviour.md
      - client-libraries.md
      - api.md
      - compatibility.md
  - For contributors:
      - contributing/index.md
      - contributing/architecture.md
      - contributing/sessions.md
      - contributing/importers.md
      - contributing/containers.md
      - contributing/servers.md
      - contributing/methods.md
      - contributing/helpers.md
      - contributing/queues.md
      - contributing/workload.md
      - contributing/timing.md
      - contributing/diagnosis.md
      - contributing/fix-search.md
      - contributing/procedures.md
      - contributing/upgrades.md
      - contributing/parallel.md
      - contributing/reports.md
      - contributing/stored-results.md
      - contributing/performance.md
      - contributing/observations.md
