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
  - verdicts.md
  - Guides:
      - deployments.md
      - fix.md
      - health-checks.md
      - ci.md
      - agreement.md
      - upgrading.md
      - servers.md
      - own-client.md
      - writing-a-scenario.md
  - Reference:
      - gate.md
      - copy.md
      - limits.md
      - results.md
      - commands.md
      - options.md
      - scenarios.md
      - rules.md
      - reference-stack.md
      - known-behaviour.md
      - api.md
  - For contributors: contributing/index.md  # which links to its own pages
