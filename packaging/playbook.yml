# Makes the machines of the group 'estorajed' one cluster with TLS and tokens. Run it as often as you like:
#
#   estorajed secret cluster.secret
#   ansible-playbook -i inventory playbook.yml -e package=$PWD/estorajed.deb -e secret=$PWD/cluster.secret
#
# A node has the name of its machine in the inventory, and the address in 'node_host' or 'ansible_host'. Optional:
#
#   settings           further lines for estorajed.yaml, such as {zone: a}
#   wait_seconds       how long a node may need to get its turn, and to catch up; 1800 by default
#   restart_together   if true, running members do not take turns, so requests may fail
- name: See what is to change
  hosts: estorajed
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars: &vars
    nodes: >-
      {% for name in groups.estorajed %}{% set host = hostvars[name].node_host | default(hostvars[name].ansible_host) | default(name)
      %}{{ name }}=https://{{ '[' ~ host ~ ']' if ':' in host else host }}:2380{{ '' if loop.last else ',' }}{% endfor %}
    own_settings:
      name: "{{ inventory_hostname }}"
      dataPath: /var/lib/estorajed
      initialCluster: "{{ nodes }}"
      secret: /etc/estorajed/secret
    all_settings: "{{ own_settings | combine(settings | default({})) }}"
    settings_text: "{{ all_settings | to_nice_yaml(width=100000) }}"
    package_copy: /var/cache/estorajed{{ '-check' if ansible_check_mode else '' }}.deb
    patience: "{{ wait_seconds | default(1800) }}"
    takes_turns: "{{ node.stdout == 'member' and not restart_together | default(false) | bool }}"
    lacks_settings: "{{ new_settings is changed or unread_settings is changed }}"
    needs_start: "{{ node.stdout != 'member' or new_package is changed or lacks_settings | bool }}"
    way_out: >-
      See 'estorajed status'. If only this change can mend the nodes, add '-e restart_together=true', and choose them
      with --limit. Requests may then fail.
  tasks:
    # A busy member may miss a probe, so only systemd and the disk are asked. In doubt, a running node is a member.
    - name: See whether a member runs
      ansible.builtin.shell: |
        set -e
        state=$(systemctl show --value --property=SubState estorajed)
        case $state in
        dead | failed) echo stopped ;;
        auto-restart*) echo trying ;;
        *) grep -qs '"laid_out": false' {{ all_settings.dataPath | quote }}/identity && echo trying || echo member ;;
        esac
      register: node
      check_mode: false
      changed_when: false
      any_errors_fatal: false # a dead machine must not keep the survivors from starting
    - name: Copy the package
      ansible.builtin.copy: {src: "{{ package }}", dest: "{{ package_copy }}", mode: "0644"}
      check_mode: false
      changed_when: false
      diff: false
    - name: See whether the package is new, and accepts the settings
      ansible.builtin.shell:
        stdin: "{{ settings_text }}"
        cmd: |
          set -e
          trial=$(mktemp -d -p /var/cache) # /tmp may forbid programs
          trap 'rm -r "$trial" {{ package_copy if ansible_check_mode else "" }}' EXIT
          cd "$trial"
          cat >estorajed.yaml
          dpkg-deb --extract {{ package_copy }} .
          usr/bin/estorajed secret -new -config /dev/null secret >/dev/null 2>&1 # a new machine has none yet
          usr/bin/estorajed check-config -config estorajed.yaml -secret secret >/dev/null
          installed=$(dpkg-query --show --showformat='${db:Status-Status} ${Version}' estorajed || true)
          [ "$installed" = "installed $(dpkg-deb --field {{ package_copy }} Version)" ] || echo new
      register: new_package
      check_mode: false
      changed_when: new_package.stdout == 'new'
    - name: See whether the settings are new
      ansible.builtin.copy: &settings {content: "{{ settings_text }}", dest: /etc/estorajed/estorajed.yaml, mode: "0644"}
      register: new_settings
      check_mode: true
    - name: See whether an earlier run has written the settings, and ended before the restart # each start writes 'identity'
      ansible.builtin.command: find /etc/estorajed/estorajed.yaml -newer {{ all_settings.dataPath | quote }}/identity
      register: unread_settings
      when: node.stdout == 'member'
      check_mode: false
      failed_when: false
      changed_when: unread_settings.stdout != ''
    - name: Sort the node
      ansible.builtin.group_by: {key: "estorajed_{{ 'in_turn' if takes_turns | bool else 'together' }}"}
      changed_when: false

# A cluster forms only when all have answered, and comes back only with a majority.
- name: Start the stopped and new nodes together
  hosts: estorajed:&estorajed_together
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars: *vars
  tasks: &tasks
    - name: Take the node's turn
      when: takes_turns | bool and needs_start | bool
      vars: # the cluster counts its members, since the inventory or --limit may leave some out
        members: "{{ (cluster.stdout | from_json).members }}"
      block:
        - name: Wait for a serving majority
          ansible.builtin.command: estorajed status -json
          register: cluster
          until:
            - cluster.rc == 0
            - members | selectattr('ready') | list | length > members | length / 2
          retries: "{{ [patience | int, 30] | min // 3 + 1 }}"
          delay: 2
          when: not (ansible_check_mode and 'estorajed_together' in groups) # a dry run has not started those
          check_mode: false
          changed_when: false
        - name: Wait until the node may stop
          ansible.builtin.command: timeout {{ patience }} estorajed plan stop {{ inventory_hostname | quote }} -wait
          when:
            - not ansible_check_mode
            - members | length >= 3 # fewer nodes can never spare one
          changed_when: false
      rescue:
        - name: Leave the node running
          ansible.builtin.fail:
            msg: >-
              {{ inventory_hostname }} was not restarted, because
              {{ 'it sees no serving majority' if cluster is failed else 'the cluster cannot spare it' }}. {{ way_out }}

    - name: Say what a real run would do
      ansible.builtin.debug: {msg: "{{ inventory_hostname }} would {{ 'start' if node.stdout == 'stopped' else 'restart' }}"}
      when: ansible_check_mode and needs_start | bool
      changed_when: true
    - name: End the dry run of a machine that may lack the service
      ansible.builtin.meta: end_host
      when: ansible_check_mode and new_package is changed and node.stdout == 'stopped'

    - name: Stop a node that tries to start # or it could begin to serve, and then be restarted out of turn
      ansible.builtin.systemd: {name: estorajed, state: stopped}
      when: node.stdout == 'trying'
    - name: Make the folder of the settings
      ansible.builtin.command: {cmd: install -d /etc/estorajed, creates: /etc/estorajed}
      when: node.stdout == 'stopped' and new_package is changed
    - name: Write the settings # before the package, so that one restart brings both
      ansible.builtin.copy: *settings
      when: new_settings is changed
      diff: false
    - name: Install the package # it restarts a running node
      ansible.builtin.apt: {deb: "{{ package_copy }}", allow_downgrade: true, policy_rc_d: 0}
      when: new_package is changed and not ansible_check_mode
    - name: Install the secret
      ansible.builtin.copy:
        src: "{{ secret }}"
        dest: /etc/estorajed/secret
        owner: estorajed
        mode: "0600"
        validate: estorajed secret -new %s # it only reads a file that exists
      diff: false
    - name: Run the node
      ansible.builtin.systemd:
        name: estorajed
        enabled: true
        state: "{{ 'restarted' if lacks_settings | bool and new_package is not changed else 'started' }}"

    - name: Wait for the node
      when: not ansible_check_mode
      block:
        - name: Wait until it serves
          ansible.builtin.command: estorajed health
          register: ready
          until: ready.rc == 0
          retries: "{{ [patience | int, 120] | min // 2 + 1 }}"
          delay: 2
          changed_when: false
          ignore_errors: true
        - name: Wait until it has settled
          ansible.builtin.command: estorajed health -settled
          register: settled
          failed_when: settled.rc not in [0, 2] # 0.6 lacks the flag, so there only 'plan stop' sets the pace
          until: settled is not failed
          retries: "{{ patience | int // 2 + 1 }}"
          delay: 2
          when: ready is not failed
          changed_when: false
          ignore_errors: true
        - name: Restart no further node
          ansible.builtin.fail:
            msg: "{{ inventory_hostname }} {{ 'does not serve' if ready is failed else 'has not settled' }}. {{ way_out }}"
          when: ready is failed or settled is failed

- name: Update the running members, one by one
  hosts: estorajed:&estorajed_in_turn
  become: true
  gather_facts: false
  serial: 1 # a failure of the whole batch ends the play
  vars: *vars
  tasks: *tasks
