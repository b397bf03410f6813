# Inputs that an import refuses, with made-up names. The expected plans are model-labelled.
#
# brokers   the host names in the right plan; a case without them cannot be tested
# proxies   the number of proxies in that plan
# options   those of the first command, if it has any
# steps     how many steps the user needs, if that is more than one
# answers   what the user writes for the words in capitals
# outputs   the files that a program outside the test delivers; see tests/support/advice.py

texts:
  - &autoheal "cluster_partition_handling = autoheal\n"
  - &version "version: '3.13'"
  - &peers |
    cluster_formation.classic_config.nodes.1 = rabbit@mq1
    cluster_formation.classic_config.nodes.2 = rabbit@mq2
  - &haproxy |
    listen amqp
      bind :5672
      server mq1 mq1:5672 check
      server mq2 mq2:5672 check
  - &pair |
    services:
      mq1: {image: "rabbitmq:4.1-management", hostname: mq1}
      mq2: {image: "rabbitmq:4.1-management", hostname: mq2}
  - &pair-behind-haproxy |
    services:
      mq1: {image: "rabbitmq:4.1-management", hostname: mq1}
      mq2: {image: "rabbitmq:4.1-management", hostname: mq2}
      lb: {image: "haproxy:3.0", volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg"]}
  - &cluster |
    apiVersion: rabbitmq.com/v1beta1
    kind: RabbitmqCluster
    metadata: {name: bus}
    spec: {replicas: 3}
  - &stateful-set |
    apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: bus}
    spec:
      replicas: 3
      template:
        spec:
          containers: [{name: bus, image: "rabbitmq:4.1", volumeMounts: [{name: files, mountPath: /etc/rabbitmq}]}]
          volumes: [{name: files, configMap: {name: bus}}]

cases:
  one-service-for-three-peers:
    brokers: [oak, elm, ash]
    proxies: 1
    files:
      compose.yaml: |
        services:
          bus:
            image: rabbitmq:4.1-management
            volumes: [./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf]
          edge:
            image: haproxy:3.0
            volumes: [./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg]
      haproxy.cfg: |
        defaults
          mode tcp
          timeout connect 3s
          timeout client 1h
          timeout server 1h
        listen amqp
          bind :5672
          server bus bus:5672 check
      rabbitmq.conf: |
        cluster_formation.peer_discovery_backend = classic_config
        cluster_formation.classic_config.nodes.1 = rabbit@oak
        cluster_formation.classic_config.nodes.2 = rabbit@elm
        cluster_formation.classic_config.nodes.3 = rabbit@ash

  cluster-in-second-file:
    brokers: [alder, birch, cedar]
    files:
      compose.cluster.yaml: |
        services:
          alder:
            image: rabbitmq:4.1-management
            hostname: alder
            environment: {RABBITMQ_ERLANG_COOKIE: sample-only-cookie}
            volumes: [./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf:ro]
          birch:
            image: rabbitmq:4.1-management
            hostname: birch
            environment: {RABBITMQ_ERLANG_COOKIE: sample-only-cookie}
            volumes: [./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf:ro]
          cedar:
            image: rabbitmq:4.1-management
            hostname: cedar
            environment: {RABBITMQ_ERLANG_COOKIE: sample-only-cookie}
            volumes: [./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf:ro]
      compose.yaml: |
        services:
          bus:
            image: rabbitmq:4.1-management
      rabbitmq.conf: |
        cluster_formation.peer_discovery_backend = classic_config
        cluster_formation.classic_config.nodes.1 = rabbit@alder
        cluster_formation.classic_config.nodes.2 = rabbit@birch
        cluster_formation.classic_config.nodes.3 = rabbit@cedar

  projects-with-a-required-variable:
    steps: 2
    brokers: [bus-east]
    answers: {VALUE: east}
    files:
      edge/compose.yaml: |
        services:
          bus:
            image: rabbitmq:3.13-management
            hostname: "bus-${SITE:?name the site}"
      lab/compose.yaml: |
        services:
          bus:
            image: rabbitmq:3.13-management
            hostname: "bus-${SITE:?name the site}"
      parts/worker.yml: |
        services:
          worker:
            image: example/worker:1
            hostname: "w-${SITE:?name the site}"
            environment: {AMQP_URL: "amqp://rabbitmq:5672"}

  env-in-utf-16:
    brokers: [mq1, mq2, mq3]
    proxies: 1
    files:
      .env: !!binary //5NAFEAXwBVAFMARQBSAD0AZwB1AGUAcwB0AAoATQBRAF8AUABBAFMAUwA9AGcAdQBlAHMAdAAKAE0AUQBfAEMATwBPAEsASQBFAD0AZgBpAGUAbABkAC0AbwBuAGwAeQAtAGMAbwBvAGsAaQBlAAoA  # UTF-16
      docker-compose.yml: |
        services:
          mq1:
            image: rabbitmq:3-management
            hostname: mq1
            environment:
            - RABBITMQ_ERLANG_COOKIE=${MQ_COOKIE}
            - RABBITMQ_DEFAULT_USER=${MQ_USER}
            - RABBITMQ_DEFAULT_PASS=${MQ_PASS}
          mq2:
            image: rabbitmq:3-management
            hostname: mq2
            environment:
            - RABBITMQ_ERLANG_COOKIE=${MQ_COOKIE}
            depends_on:
            - mq1
            volumes:
            - ./join.sh:/opt/join.sh
            entrypoint: /opt/join.sh
          mq3:
            image: rabbitmq:3-management
            hostname: mq3
            environment:
            - RABBITMQ_ERLANG_COOKIE=${MQ_COOKIE}
            depends_on:
            - mq1
            volumes:
            - ./join.sh:/opt/join.sh
            entrypoint: /opt/join.sh
          proxy:
            image: haproxy:1.7
            volumes:
            - ./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro
            ports:
            - 5672:5672
            - 15672:15672
            depends_on:
            - mq1
            - mq2
            - mq3
      haproxy.cfg: |
        global
          maxconn 2000

        defaults
          mode tcp
          timeout connect 5s
          timeout client 3h
          timeout server 3h

        listen port_5672
          bind *:5672
          balance roundrobin
          server s1 mq1:5672 check inter 5s fall 3
          server s2 mq2:5672 check inter 5s fall 3
          server s3 mq3:5672 check inter 5s fall 3

        listen port_15672
          bind *:15672
          balance roundrobin
          server s1 mq1:15672 check inter 5s fall 3
          server s2 mq2:15672 check inter 5s fall 3
          server s3 mq3:15672 check inter 5s fall 3

        listen overview
          bind *:8404
          mode http
          stats uri /
      join.sh: |
        #!/bin/sh
        docker-entrypoint.sh rabbitmq-server &
        until rabbitmqctl -q await_startup; do sleep 2; done
        for step in stop_app "join_cluster rabbit@mq1" start_app; do rabbitmqctl $step; done
        wait

  tool-container:
    brokers: [bus-a, bus-b]
    files:
      README.md: |
        The cluster has two members. The toolbox only lends its command-line tools. Pair the members once:

            docker compose exec toolbox rabbitmqctl -n rabbit@bus-b join_cluster rabbit@bus-a
      compose.yaml: |
        services:
          bus-a:
            image: rabbitmq:4.1-management
            hostname: bus-a
            ports: ["5672:5672"]
            environment: {RABBITMQ_ERLANG_COOKIE: made-up-cookie}
          bus-b:
            image: rabbitmq:4.1-management
            hostname: bus-b
            ports: ["5682:5672"]
            environment: {RABBITMQ_ERLANG_COOKIE: made-up-cookie}
          toolbox:
            image: rabbitmq:4.1
            hostname: toolbox
            environment: {RABBITMQ_ERLANG_COOKIE: made-up-cookie}

  old-own-image:
    brokers: [oak, elm, ash]
    files:
      compose.yaml: |
        services:
          oak:
            image: registry.invalid/acme/rabbitmq-server:3.7.20
            hostname: oak
            ports: ["5672"]
            environment: {RABBITMQ_DEFAULT_USER: ops}
          elm:
            image: registry.invalid/acme/rabbitmq-server:3.7.20
            hostname: elm
            ports: ["5672"]
            environment: {RABBITMQ_DEFAULT_USER: ops}
          ash:
            image: registry.invalid/acme/rabbitmq-server:3.7.20
            hostname: ash
            ports: ["5672"]
            environment: {RABBITMQ_DEFAULT_USER: ops}

  old-series:
    brokers: [bus-a, bus-b, bus-c]
    files:
      compose.yaml: |
        services:
          bus-a:
            image: rabbitmq:3.7-management
            hostname: bus-a
            environment: {RABBITMQ_ERLANG_COOKIE: made-up-cookie}
          bus-b:
            image: rabbitmq:3.7-management
            hostname: bus-b
            environment: {RABBITMQ_ERLANG_COOKIE: made-up-cookie}
          bus-c:
            image: rabbitmq:3.7-management
            hostname: bus-c
            environment: {RABBITMQ_ERLANG_COOKIE: made-up-cookie}

  settings-without-hosts:
    brokers: [mq1.example.org, mq2.example.org, mq3.example.org]
    answers: {SERIES: "3.13"}
    files:
      rabbitmq-env.conf: |
        USE_LONGNAME=true
      rabbitmq.conf: |
        distribution.listener.port_range.min = 26000
        distribution.listener.port_range.max = 26000

  bitnami-with-ldap:
    brokers: [mq1, mq2, mq3]
    outputs:
      docker: {copied/mq1/rabbitmq.conf: *autoheal, copied/mq2/rabbitmq.conf: *autoheal, copied/mq3/rabbitmq.conf: *autoheal}
    files:
      .env: |
        BUS_URL=amqp://user:bitnami@mq1:5672
      docker-compose.yml: |
        services:
          app:
            image: php:8-cli
            volumes:
            - .:/srv
          mq1:
            image: bitnami/rabbitmq:3.9
            environment:
              RABBITMQ_NODE_NAME: rabbit@mq1
              RABBITMQ_NODE_TYPE: stats
              RABBITMQ_ENABLE_LDAP: "yes"
              RABBITMQ_ERL_COOKIE: field-only-cookie
            volumes:
            - ./.state/mq1:/bitnami
          mq2:
            image: bitnami/rabbitmq:3.9
            environment:
              RABBITMQ_NODE_NAME: rabbit@mq2
              RABBITMQ_NODE_TYPE: queue-disc
              RABBITMQ_ERL_COOKIE: field-only-cookie
              RABBITMQ_CLUSTER_NODE_NAME: rabbit@mq1
            volumes:
            - ./.state/mq2:/bitnami
          mq3:
            image: bitnami/rabbitmq:3.9
            environment:
              RABBITMQ_NODE_NAME: rabbit@mq3
              RABBITMQ_NODE_TYPE: queue-ram
              RABBITMQ_ERL_COOKIE: field-only-cookie
              RABBITMQ_CLUSTER_NODE_NAME: rabbit@mq1
            volumes:
            - ./.state/mq3:/bitnami

  playbook-with-cookie-template:
    brokers: [oak, elm]
    answers: {HOST: oak elm}
    outputs:
      collect: {oak/rabbitmq.conf: *autoheal, elm/rabbitmq.conf: *autoheal, rmqha.yaml: "version: '3.13'"}
    files:
      inventory: |
        [bus]
        oak ansible_host=198.18.7.11
        elm ansible_host=198.18.7.12
      roles/rabbitmq/tasks/main.yml: |
        - apt: {name: rabbitmq-server}
        - template: {src: erlang.cookie.j2, dest: /var/lib/rabbitmq/.erlang.cookie}
        - shell: rabbitmqctl stop_app && rabbitmqctl join_cluster rabbit@oak && rabbitmqctl start_app
          when: inventory_hostname != 'oak'
        - command: rabbitmqctl set_policy copies '^' '{"ha-mode":"all"}'
      roles/rabbitmq/templates/erlang.cookie.j2: |
        {{ bus_secret }}

  templates-beside-another-role:
    brokers: [bus-a, bus-b, bus-c]
    answers: {GROUP: bus, INVENTORY: hosts.ini}
    outputs:
      collect:
        bus-a/rabbitmq.conf: *autoheal
        bus-b/rabbitmq.conf: *autoheal
        bus-c/rabbitmq.conf: *autoheal
        rmqha.yaml: *version
    files:
      hosts.ini: |
        [bus]
        bus-a ansible_host=198.18.7.11
        bus-b ansible_host=198.18.7.12
        bus-c ansible_host=198.18.7.13
        [web]
        web-a ansible_host=198.18.7.21
      roles/frontweb/templates/keepalived.conf.j2: |
        vrrp_instance WEB {
          interface eth0
          virtual_router_id 9
          priority {{ web_rank }}
          virtual_ipaddress {
            198.18.7.100
          }
        }
      roles/rabbitmq/defaults/main.yml: |
        bus_port: 5672
      roles/rabbitmq/templates/rabbitmq.conf.j2: |
        listeners.tcp.default = {{ bus_port }}

  templates-with-proxy:
    brokers: [mq1, mq2]
    proxies: 1
    answers: {GROUP: mq proxy, INVENTORY: inventory}
    outputs:
      collect:
        mq1/rabbitmq.conf: *autoheal
        mq2/rabbitmq.conf: *autoheal
        front/haproxy.cfg: *haproxy
        rmqha.yaml: *version
    files:
      inventory/hosts: |
        [proxy]
        front lan_ip=198.18.11.101
        [mq]
        mq1 lan_ip=198.18.11.102
        mq2 lan_ip=198.18.11.103
      roles/haproxy/templates/haproxy.cfg.j2: |
        global
          maxconn 2000
          nbproc 1

        defaults
          mode tcp
          timeout connect 5s
          timeout client 24d
          timeout server 24d

        listen port_5672
          bind {{ lan_ip }}:5672
          balance roundrobin
          server s1 {{ hostvars.mq1.lan_ip }}:5672 check inter 3s on-marked-down shutdown-sessions
          server s2 {{ hostvars.mq2.lan_ip }}:5672 check inter 3s on-marked-down shutdown-sessions

        listen overview
          bind *:8404
          mode http
          stats uri /
          stats auth ops:{{ page_password }}
      roles/mq/tasks/main.yml: |
        - command: rabbitmqctl {{ item }}
          loop:
          - stop_app
          - join_cluster rabbit@mq1
          - start_app
          - set_policy mirror . '{"ha-sync-mode":"automatic","ha-mode":"all"}'
          when: inventory_hostname == "mq2"
      roles/mq/templates/rabbitmq.conf.j2: |
        listeners.tcp.lan = {{ lan_ip }}:5672
      scripts/deploy.sh: |
        #!/bin/sh
        ansible mq -i inventory -m include_role -a name=mq

  old-own-image-with-stated-series:
    brokers: [oak]
    options: {version: "3.8"}
    files:
      compose.yaml: "services: {oak: {image: 'registry.invalid/rabbitmq-server:3.7.20', ports: [5672]}}"

  peers-with-other-names-than-services:
    brokers: [mq1, mq2]
    files:
      rabbitmq.conf: *peers
      compose.yaml: |
        services:
          one: &broker {image: "rabbitmq:4.1", volumes: ["./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf"]}
          two: *broker

  model-with-address-and-node-name:
    brokers: [mq1, mq2]
    files:
      deploy/rabbitmq.conf: *peers
      deploy/compose.yaml: |
        services:
          bus:
            image: rabbitmq:4.1
            container_name: bus
            environment: {RABBITMQ_NODENAME: rabbit@bus}
            networks: {lan: {ipv4_address: 198.18.7.11}}
            volumes: [./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf]
        networks: {lan: {ipam: {config: [{subnet: 198.18.7.0/24}]}}}

  model-in-two-files:
    brokers: [mq1, mq2]
    files:
      rabbitmq.conf: *peers
      compose.yaml: "services: {bus: {image: 'rabbitmq:4.1'}}"
      compose.override.yaml: "services: {bus: {volumes: ['./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf']}}"

  servers-with-other-names-than-services:
    brokers: [mq1, mq2]
    proxies: 1
    files:
      compose.yaml: *pair-behind-haproxy
      haproxy.cfg: "listen amqp\n  bind :5672\n  server a left:5672\n  server b right:5672\n"

  servers-by-address:
    brokers: [mq1, mq2]
    proxies: 1
    files:
      compose.yaml: *pair-behind-haproxy
      haproxy.cfg: "listen amqp\n  bind :5672\n  server a 198.18.7.11:5672\n  server b 198.18.7.12:5672\n"

  replicas-behind-haproxy:
    brokers: [bus, bus-2, bus-3]
    proxies: 1
    files:
      compose.yaml: |
        services:
          bus: {image: "rabbitmq:4.1", deploy: {replicas: 3}}
          lb: {image: "haproxy:3.0", volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg"]}
      haproxy.cfg: |
        listen amqp
          bind :5672
          server-template bus 3 bus:5672 check
        listen management
          bind :15672
          server bus bus:15672

  global-service-with-consul:
    brokers: [bus, bus-2, bus-3]
    files:
      rabbitmq.conf: cluster_formation.peer_discovery_backend = consul
      compose.yaml: |
        services:
          bus:
            image: rabbitmq:4.1
            hostname: "{{.Node.Hostname}}"
            environment: {RABBITMQ_DEFAULT_USER: rabbitmq, RABBITMQ_DEFAULT_PASS: rabbitmq}
            deploy: {mode: global, placement: {constraints: [node.labels.bus == true]}}
            volumes: [./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf]

  inactive-profile:
    brokers: [mq1, mq2]
    files:
      compose.yaml: |
        services:
          mq1: {image: "rabbitmq:4.1", profiles: [bus]}
          mq2: {image: "rabbitmq:4.1", profiles: [bus]}

  mixed-series:
    brokers: [mq1, mq2]
    files:
      compose.yaml: "services: {mq1: {image: 'rabbitmq:4.1'}, mq2: {image: 'rabbitmq:4.0'}}"

  proxy-without-configuration:
    brokers: [mq1, mq2]
    files:
      compose.yaml: "services: {mq1: {image: 'rabbitmq:4.1'}, mq2: {image: 'rabbitmq:4.1'}, lb: {image: 'haproxy:3.0'}}"

  misspelt-role:
    brokers: [mq1]
    files: {compose.yaml: *pair, rmqha.yaml: "roles:\n  mq22: ignore\n"}

  misspelt-key-in-misspelt-file:
    steps: 2
    brokers: [mq1, mq2]
    files: {rabbitmq.conf: *peers, rmqha.yml: "verison: '3.13'"}

  servers-without-version:
    brokers: [mq1, mq2]
    answers: {SERIES: "3.13"}
    files: {rabbitmq.conf: *peers}

  servers-with-consul:
    brokers: [mq1, mq2]
    files:
      rmqha.yaml: *version
      mq1/rabbitmq.conf: cluster_formation.peer_discovery_backend = consul
      mq2/rabbitmq.conf: cluster_formation.peer_discovery_backend = consul

  server-that-is-no-peer:
    brokers: [mq1, mq2, mq3]
    proxies: 1
    files:
      rmqha.yaml: *version
      rabbitmq.conf: *peers
      haproxy.cfg: "listen amqp\n  bind :5672\n  server a mq1:5672\n  server b mq2:5672\n  server c mq3:5672\n"

  servers-in-a-fragment:
    brokers: [mq1, mq2]
    proxies: 1
    files:
      rmqha.yaml: *version
      lb/etc/haproxy/haproxy.cfg: "defaults\n  mode tcp\n"
      lb/etc/haproxy/sites/amqp.cfg: *haproxy

  two-environments:
    brokers: [mq1, mq2]
    answers: {SERIES: "3.13"}
    files: {production/mq1/rabbitmq.conf: *peers, staging/mq1/rabbitmq.conf: *autoheal}

  two-exports:
    brokers: [mq1, mq2]
    files:
      rabbitmq.conf: *peers
      monday.json: '{"rabbit_version": "3.13.7", "queues": []}'
      sunday.json: '{"rabbit_version": "3.13.6", "queues": []}'

  keepalived-alone:
    brokers: [mq1, mq2]
    proxies: 1
    answers: {HOST: lb mq1 mq2}
    outputs:
      collect: {lb/haproxy.cfg: *haproxy, rmqha.yaml: *version}
    files:
      keepalived.conf: "vrrp_instance a {\n  interface eth0\n  virtual_ipaddress {\n    198.18.7.99\n  }\n}\n"

  playbook-without-cluster:
    brokers: [mq1, mq2]
    answers: {HOST: mq1 mq2}
    outputs:
      collect: {rabbitmq.conf: *peers, rmqha.yaml: *version}
    files: {site.yml: "- apt: {name: rabbitmq-server}"}

  helm-chart:
    brokers: [bus-server-0, bus-server-1, bus-server-2]
    outputs:
      helm: {rmqha-rendered/resources.yaml: *cluster}
    files: {.deploy/Chart.yaml: "name: bus", .deploy/templates/bus.yaml: "kind: RabbitmqCluster"}

  kustomization:
    brokers: [bus-server-0, bus-server-1, bus-server-2]
    outputs:
      kubectl: {rmqha-rendered/resources.yaml: *cluster}
    files: {bus.yaml: *cluster, kustomization.yaml: "{resources: [bus.yaml], patches: [{path: size.yaml}]}"}

  clusters-of-two-environments:
    brokers: [bus-server-0, bus-server-1, bus-server-2]
    files:
      development/bus.yaml: "{apiVersion: rabbitmq.com/v1beta1, kind: RabbitmqCluster, metadata: {name: bus}}"
      production/bus.yaml: *cluster

  one-compose-broker-beside-resources:
    brokers: [bus-server-0, bus-server-1, bus-server-2]
    files: {compose.yaml: 'services: {mq: {image: "rabbitmq:4.1-management"}}', k8s/bus.yaml: *cluster}

  tutorial-files-beside-resources:
    brokers: [bus-server-0, bus-server-1, bus-server-2]
    files: {config/mq1/rabbitmq.conf: *peers, config/mq2/rabbitmq.conf: *peers, k8s/bus.yaml: *cluster}

  bitnami-node-of-the-default-type:
    brokers: [oak, elm]
    files:
      compose.yaml: |
        services:
          oak: {image: "bitnami/rabbitmq:3.13", environment: {RABBITMQ_NODE_NAME: rabbit@oak}}
          elm:
            image: bitnami/rabbitmq:3.13
            environment: {RABBITMQ_NODE_NAME: rabbit@elm, RABBITMQ_CLUSTER_NODE_NAME: rabbit@oak}

  settings-outside-the-build-context:
    brokers: [oak, elm]
    files:
      compose.yaml: "services: {oak: {build: image}, elm: {build: image}}"
      image/Dockerfile: |
        FROM rabbitmq:3.13-management
        COPY rabbitmq.conf /etc/rabbitmq/
      settings/rabbitmq.conf: *autoheal

  provisioner-that-joins-the-brokers:
    brokers: [mq1, mq2]
    answers: {HOST: mq1 mq2}
    outputs:
      collect: {mq1/rabbitmq.conf: *autoheal, mq2/rabbitmq.conf: *autoheal, rmqha.yaml: *version}
    files:
      Vagrantfile: 'Vagrant.configure("2") { |config| config.vm.provision "shell", path: "node.sh" }'
      node.sh: |
        apt-get install -y rabbitmq-server
        rabbitmqctl join_cluster rabbit@mq1

  project-of-fig:
    brokers: [oak, elm]
    files:
      fig.yml: |
        oak: {image: "rabbitmq:3.6-management"}
        elm: {image: "rabbitmq:3.6-management"}

  old-image-whose-tag-has-no-version:
    files:
      rmqha.yaml: "version: '3.5'"
      compose.yaml: |
        services:
          oak: {image: registry.invalid/rabbitmq-server, hostname: oak, ports: [5672]}
          elm: {image: registry.invalid/rabbitmq-server, hostname: elm, environment: {CLUSTER_WITH: oak}}

  old-image-that-joins-by-variables:
    brokers: [oak, elm]
    files:
      compose.yaml: |
        services:
          oak: {image: "registry.invalid/rabbitmq-server:3.6.5", hostname: oak, ports: [5672]}
          elm:
            image: registry.invalid/rabbitmq-server:3.6.5
            hostname: elm
            ports: [5672]
            environment: {CLUSTERED: "true", CLUSTER_WITH: oak}

  bitnami-chart-from-terraform:
    brokers: [bus-server-0, bus-server-1, bus-server-2]
    outputs:
      helm: {rmqha-rendered/resources.yaml: *cluster}
    files:
      main.tf: |
        resource "helm_release" "bus" {
          chart = "bitnami/rabbitmq"
        }

  values-of-a-public-chart:
    brokers: [bus-server-0, bus-server-1, bus-server-2]
    outputs:
      helm: {rmqha-rendered/resources.yaml: *cluster}
    files: {values.yaml: "replicaCount: 3\nclustering: {forceBoot: false}"}

  terraform-that-creates-a-rabbitmqcluster:
    brokers: [bus-server-0, bus-server-1, bus-server-2]
    outputs:
      kubectl: {rmqha-rendered/resources.yaml: *cluster}
    files: {main.tf: 'resource "kubernetes_manifest" "bus" { manifest = { kind = "RabbitmqCluster" } }'}

  terraform-that-creates-servers:
    brokers: [mq1, mq2]
    answers: {HOST: mq1 mq2}
    outputs:
      collect: {mq1/rabbitmq.conf: *peers, mq2/rabbitmq.conf: *peers, rmqha.yaml: *version}
    files: {main.tf: 'resource "aws_instance" "rabbitmq" { count = 2 }'}

  old-cluster-beside-a-broken-one:
    brokers: [old-0, old-1, old-2]
    files:
      a/bus.yaml: "{apiVersion: rabbitmq.com/v1beta1, kind: RabbitmqCluster, metadata: {name: bus}, spec: {replicas: 99}}"
      b/bus.yaml: |
        apiVersion: apps/v1
        kind: StatefulSet
        metadata: {name: old}
        spec:
          replicas: 3
          volumeClaimTemplates: [{metadata: {name: bus-data}}]
          template:
            spec:
              containers: [{name: bus, image: "rabbitmq:3.7", volumeMounts: [{mountPath: /var/lib/rabbitmq, name: data}]}]

  own-image-in-two-environments:
    brokers: [bus-0, bus-1, bus-2]
    files:
      image/Dockerfile: "FROM rabbitmq:3.6\nCOPY rabbitmq.conf /etc/rabbitmq/"
      image/rabbitmq.conf: *autoheal
      kube/a-staging.yaml: &own-image |
        apiVersion: apps/v1
        kind: StatefulSet
        metadata: {name: bus}
        spec: {replicas: 3, template: {spec: {containers: [{name: bus, image: "registry.invalid/shop/rabbitmq:main"}]}}}
      kube/b.yaml: *own-image

  config-map-from-a-loose-file:
    brokers: [bus-0, bus-1, bus-2]
    outputs:
      kubectl:
        configmap-bus.yaml: "{apiVersion: v1, kind: ConfigMap, metadata: {name: bus}, data: {rabbitmq.conf: ''}}"
    files: {bus.yaml: *stateful-set, rabbitmq.conf: *autoheal}

  unrelated-files:
    files: {README.md: "A shop.", shop.py: "print('open')"}

  version-only-in-unused-dockerfile:
    brokers: [oak, elm]
    files:
      Dockerfile: FROM rabbitmq:3.10.7-management
      compose.yaml: &published-image |
        services:
          oak: {image: acme/rabbitmq-swarm, hostname: oak, ports: [5672]}
          elm: {image: acme/rabbitmq-swarm, hostname: elm, ports: [5672]}

  old-version-only-in-unused-dockerfile:
    brokers: [oak, elm]
    files:
      Dockerfile: FROM rabbitmq:3.6.11-management
      compose.yaml: *published-image

  replicas-with-long-node-names:
    brokers: [bus.cluster.test, bus-2.cluster.test]
    files:
      compose.yaml: |
        services:
          bus:
            image: rabbitmq:4.1-management
            hostname: bus
            deploy: {replicas: 2}
            environment: [RABBITMQ_USE_LONGNAME=true]

  private-image-named-after-rabbitmq:
    brokers: [oak, elm]
    files:
      compose.yaml: |
        services:
          oak: {image: "registry.invalid/acme/rabbitmq-ha:4.1.2", hostname: oak}
          elm: {image: "registry.invalid/acme/rabbitmq-ha:4.1.2", hostname: elm}
          mq-feeder: {image: "registry.invalid/acme/shop:1"}

  private-image-in-services-named-after-brokers:
    brokers: [mq1, mq2]
    files:
      rmqha.yaml: *version
      deploy/stack.yml: |
        services:
          mq1: {image: "registry.invalid/acme/bus:7", hostname: mq1}
          mq2: {image: "registry.invalid/acme/bus:7", hostname: mq2}
          db: {image: "postgres:17"}

  kind-in-capitals:
    brokers: [bus-server-0, bus-server-1]
    options: {deployment: bus.yaml}
    files:
      bus.yaml: |
        apiVersion: rabbitmq.com/v1beta1
        kind: RABBITMQCLUSTER
        metadata: {name: bus}
        spec: {replicas: 2, image: "rabbitmq:4.1-management"}

  misspelt-key-and-group:
    brokers: [bus-server-0, bus-server-1]
    files:
      k8s/bus.yaml: |
        apiVersion: "rabitmq.com/v1beta1"
        Kind: RabbitmqCluster
        metadata: {name: bus}
        spec: {replicas: 2, image: "rabbitmq:4.1-management"}

  named-file-with-other-resources:
    brokers: [bus-server-0, bus-server-1, bus-server-2]
    options: {deployment: cache.yaml}
    files:
      bus.yaml: *cluster
      cache.yaml: |
        apiVersion: cache.example/v1
        kind: Cache
        metadata: {name: cache}
        spec: {image: "redis:7"}
