# With state=absent, the service is removed first, because it uses the other objects.
- hosts: localhost
  gather_facts: false
  tasks:
    - community.docker.docker_swarm: {state: present, name: default, advertise_addr: eth0}
    - community.docker.docker_swarm_service: {name: shop_web, state: absent}
      when: state == "absent"
    - community.docker.docker_node: {hostname: m1, labels: {zone: a}}
    - community.docker.docker_secret: {name: shop_key, data: hidden, labels: {team: a}, state: "{{ state }}"}
    - community.docker.docker_config: {name: shop_page, data: hello, state: "{{ state }}"}
    - community.docker.docker_network: {name: shop_net, driver: overlay, attachable: true, state: "{{ state }}"}
      register: network
      until: network is succeeded
      retries: 10
      delay: 1
    - community.docker.docker_volume: {name: shop_spare, state: "{{ state }}"}
    - community.docker.docker_swarm_service:
        name: shop_web
        image: shop/web:latest
        resolve_image: false
        replicas: 2
        env: {MODE: production}
        labels: {com.docker.stack.namespace: shop}
        container_labels: {team: a}
        networks: [{name: shop_net, aliases: [site]}]
        publish: [{published_port: 8080, target_port: 80}]
        mounts: [{type: volume, source: shop_files, target: /files}, {type: tmpfs, target: /scratch, tmpfs_size: 1M}]
        secrets: [{secret_name: shop_key, filename: key, mode: 0400}]
        configs: [{config_name: shop_page, filename: /page}]
        healthcheck: {test: [CMD, "true"], interval: 1s}
        limits: {cpus: 0.5, memory: 64M}
        reservations: {memory: 8M}
        placement: {constraints: [node.labels.zone == a]}
        restart_config: {condition: any, delay: 1s, max_attempts: 5}
        update_config: {parallelism: 2, order: stop-first, failure_action: rollback}
        logging: {driver: json-file, options: {max-size: 1m, tag: web}}
        stop_grace_period: 2s
      when: state == "present"
