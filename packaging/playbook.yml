# Makes the machines of the group 'estorajed' one cluster with TLS and tokens. Run it as often as you like:
#
#   estorajed secret cluster.secret
#   ansible-playbook -i inventory playbook.yml -e package=$PWD/estorajed.deb -e secret=$PWD/cluster.secret
#
# A node has the name of its machine in the inventory, and the address in 'node_host' or 'ansible_host'. The mapping
# 'settings' has further lines for estorajed.yaml, such as {zone: a}.
- name: Find the nodes that serve
  hosts: estorajed
  become: true
  gather_facts: false
  tasks:
    - name: Ask the node
      ansible.builtin.command: estorajed health
      register: health
      check_mode: false
      changed_when: false
      failed_when: false
    - name: Sort it
      ansible.builtin.group_by: {key: "estorajed_{{ 'serving' if health.rc == 0 else 'new' }}"}
      changed_when: false

# New nodes start together, since a cluster forms only when all have answered.
- name: Start the other nodes
  hosts: estorajed:&estorajed_new
  become: true
  gather_facts: false
  vars: &vars
    # Fewer than three nodes cannot stop one without failed requests.
    takes_turns: "{{ health.rc == 0 and groups.estorajed | length >= 3 }}"
    nodes: >-
      {% for name in groups.estorajed %}{% set host = hostvars[name].node_host | default(hostvars[name].ansible_host) | default(name)
      %}{{ name }}=https://{{ '[' ~ host ~ ']' if ':' in host else host }}:2380{{ '' if loop.last else ',' }}{% endfor %}
    own_settings:
      name: "{{ inventory_hostname }}"
      dataPath: /var/lib/estorajed
      initialCluster: "{{ nodes }}"
      secret: /etc/estorajed/secret
  tasks: &tasks
    - name: Copy the package
      ansible.builtin.copy: {src: "{{ package }}", dest: /var/cache/estorajed.deb, mode: "0644"}
    - name: See whether it is new # a change comes only after the wait, so a run that is cut short leaves none half made
      ansible.builtin.apt: &package {deb: /var/cache/estorajed.deb}
      check_mode: true
      register: upgrade
      when: takes_turns | bool
    - name: Wait until the node may stop for an upgrade
      ansible.builtin.command: &plan_stop {argv: [timeout, 30m, estorajed, plan, stop, "{{ inventory_hostname }}", -wait]}
      when: upgrade is changed
      changed_when: false
    - name: Install the package
      ansible.builtin.apt: *package
    - name: Install the secret
      ansible.builtin.copy: {src: "{{ secret }}", dest: /etc/estorajed/secret, owner: estorajed, mode: "0600"}
      register: secret_file
      diff: false
    - name: See whether the settings are new
      ansible.builtin.copy: &settings
        content: "{{ own_settings | combine(settings | default({})) | to_nice_yaml(width=100000) }}"
        dest: /etc/estorajed/estorajed.yaml
        mode: "0644"
        validate: estorajed check-config -config %s
      check_mode: true
      register: settings_file
    - name: Wait until the node may stop for its settings
      ansible.builtin.command: *plan_stop
      when: takes_turns | bool and settings_file is changed
      changed_when: false
    - name: Write the settings
      ansible.builtin.copy: *settings
      when: settings_file is changed
    - name: Run the node
      ansible.builtin.systemd:
        name: estorajed
        enabled: true
        state: "{{ 'restarted' if settings_file is changed or health.rc != 0 and secret_file is changed else 'started' }}"
    - name: Wait until it serves
      ansible.builtin.command: estorajed health
      register: ready
      until: ready.rc == 0
      retries: 60
      delay: 2
      changed_when: false

- name: Update the nodes that serve, one by one
  hosts: estorajed:&estorajed_serving
  become: true
  gather_facts: false
  serial: 1
  vars: *vars
  tasks: *tasks
