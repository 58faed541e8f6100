# Restarts the nodes of the group kelpie one after the other without interrupting jobs, like
# deploy/rolling-restart. It stops at the first failure, and if a restarted node or worker keeps
# crashing, or fails every job of a kind that others complete. It reads that check from the script,
# so keep the script in the folder of this file or in the one above.
#
#   ansible-playbook --inventory hosts deploy/ansible/rolling-restart.yml
#   ... --extra-vars kelpie_deb=dist/kelpie_1.10.0_amd64.deb # also upgrade
#   ... --extra-vars kelpie_ignore_failing=true           # go on although a node fails a kind
#   ... --extra-vars kelpie_timeout=10m                   # wait no longer for the jobs of a host
#   ... --limit vm2,vm3                                   # continue after a failure
#   ... --extra-vars 'kelpie_unit=shop kelpie_instance=shop kelpie_health=127.0.0.1:8080' # a Go program
#   ... --extra-vars 'kelpie_unit=shop-jobs kelpie_worker=true kelpie_hosts=workers'      # a pull worker
---
- name: Restart the cluster
  hosts: "{{ kelpie_hosts | default('kelpie') }}"
  serial: 1
  max_fail_percentage: 0
  gather_facts: false
  become: true
  environment: "{{ {'KELPIE_CONFIG': kelpie_config} if kelpie_config else {} }}"
  vars:
    kelpie_unit: kelpie # or an instance, such as kelpie@mail, or the unit of your program
    kelpie_worker: "{{ kelpie_unit in ['kelpie-python-worker', 'kelpie-node-worker'] }}" # the unit is a pull worker
    kelpie_instance: "{{ kelpie_unit.partition('@')[2] }}" # for a Go program, its Config.Instance
    # file on the hosts with the Redis and prefix of the nodes; empty: /etc/kelpie/kelpie.yaml
    kelpie_config: "{{ '/etc/kelpie/' ~ kelpie_instance ~ '.yaml' if kelpie_unit.endswith('@' ~ kelpie_instance) and not kelpie_worker | bool else '' }}"
    kelpie_health: "" # HOST:PORT for "kelpie health"; empty: the setting http, and a pull worker is not asked
    # name of the node: that of the host, or HOST-mail for the instance mail
    kelpie_node: "$(hostname){{ '-' ~ kelpie_instance if kelpie_instance else '' }}"
    kelpie_nodes: "{{ groups[kelpie_hosts | default('kelpie')] | length }}" # how many must take jobs before the next host follows
    kelpie_left: "{{ ansible_play_hosts_all[ansible_play_hosts_all.index(inventory_hostname):] | join(',') }}"
    kelpie_ask: kelpie health {{ '--http ' ~ kelpie_health | quote if kelpie_health else '' }}
    kelpie_timeout: auto # for the last jobs of a host; auto is as long as their timeouts allow
    kelpie_ignore_failing: false
    kelpie_deb: "" # package on this machine, installed between the last job and the restart

  tasks:
    - name: Read the check from the script rolling-restart
      vars:
        script: "{{ lookup('first_found', ['rolling-restart', '../rolling-restart', '/usr/share/kelpie/rolling-restart']) }}"
      ansible.builtin.set_fact:
        kelpie_watch: "{{ lookup('file', script).split('# begin of watch')[1].split('# end of watch')[0] }}"
      when: not kelpie_ignore_failing | bool

    # With Type=notify, a restart returns when the worker has finished its jobs and is ready again.
    - name: Restart a pull worker
      when: kelpie_worker | bool
      block:
        - name: Read the type of its unit
          ansible.builtin.command: systemctl show --property Type {{ kelpie_unit | quote }}
          register: unit_type
          changed_when: false

        - name: Check the settings
          ansible.builtin.assert:
            that: ["'=notify' in unit_type.stdout or kelpie_health | length > 0", not kelpie_deb, kelpie_timeout == 'auto']
            fail_msg: A pull worker needs a unit with Type=notify or kelpie_health, and takes neither kelpie_deb nor kelpie_timeout.
            quiet: true

        - name: Restart it and wait until it is ready
          block:
            - name: Restart the worker
              ansible.builtin.systemd:
                name: "{{ kelpie_unit }}"
                state: restarted

            - name: Check the health of the worker
              ansible.builtin.command: "{{ kelpie_ask }}"
              register: health
              until: health.rc == 0
              retries: 60
              delay: 1
              changed_when: false
              when: kelpie_health | length > 0
          rescue:
            - name: Say that it is not ready
              ansible.builtin.fail:
                msg: >-
                  The worker is not ready; "journalctl -u {{ kelpie_unit }}" on {{ inventory_hostname }} shows why.
                  Go on with --limit {{ kelpie_left }}

    - name: Restart a node
      when: not kelpie_worker | bool
      block:
        - name: Check whether the node runs
          ansible.builtin.command: systemctl is-active {{ kelpie_unit }}
          register: unit
          changed_when: false
          failed_when: unit.rc not in [0, 3] # 3: it does not run

        - name: Drain and restart
          block:
            # Ansible shows no output while a task runs, so a short wait comes first.
            - name: Drain the node
              ansible.builtin.shell: kelpie nodes drain {{ kelpie_node }} --wait --timeout 3s
              register: drained
              failed_when: drained.rc not in [0, 1] # 1: jobs still run
              when: unit.rc == 0

            - name: Show the jobs that still run
              ansible.builtin.debug:
                var: drained.stderr_lines
              when: drained.rc | default(0) == 1

            - name: Wait for them
              ansible.builtin.shell: kelpie nodes drain {{ kelpie_node }} --wait --timeout {{ kelpie_timeout | quote }}
              when: drained.rc | default(0) == 1

            - name: Install the package
              when: kelpie_deb | length > 0
              block:
                - name: Copy it
                  ansible.builtin.copy:
                    src: "{{ kelpie_deb }}"
                    dest: /var/tmp/kelpie.deb
                    mode: "0644"

                - name: Unpack it, and keep the configuration
                  ansible.builtin.command: dpkg --install --force-confold /var/tmp/kelpie.deb
              always:
                - name: Remove the copy
                  ansible.builtin.file:
                    path: /var/tmp/kelpie.deb
                    state: absent

            - name: Restart
              ansible.builtin.systemd:
                name: "{{ kelpie_unit }}"
                state: restarted
          rescue:
            - name: Say how to go on
              ansible.builtin.fail:
                msg: >-
                  The node may take no jobs now. Go on with
                  --limit {{ kelpie_left }}
                  {{- '' if kelpie_timeout == 'auto' else '; without kelpie_timeout it waits as long as the jobs may take' }}.
                  To give up, run on {{ inventory_hostname }}:
                  {{ 'KELPIE_CONFIG=' ~ kelpie_config ~ ' ' if kelpie_config else '' }}kelpie
                  nodes resume {{ kelpie_node }}

        - name: Wait until all nodes take jobs again
          ansible.builtin.shell: kelpie nodes {{ kelpie_node }} --wait-for {{ kelpie_nodes }}
          changed_when: false

        - name: Check its health
          ansible.builtin.command: "{{ kelpie_ask }}"
          register: health
          until: health.rc == 0
          retries: 5
          delay: 1
          changed_when: false

    - name: Look for crashes and failures
      when: not kelpie_ignore_failing | bool
      block:
        - name: Note the name and the time
          ansible.builtin.shell: echo {{ '$(hostname)' if kelpie_worker | bool else kelpie_node }}=$(date +%s)
          register: kelpie_restarted
          changed_when: false

        - name: Watch for 5 s, or up to 90 s while there is doubt
          ansible.builtin.command:
            cmd: sh
            stdin: "{{ kelpie_watch }}"
          environment:
            unit: "{{ kelpie_unit }}"
            worker: "{{ 'pull' if kelpie_worker | bool else '' }}"
            restarted: >-
              {{ ansible_play_hosts_all | map('extract', hostvars) | selectattr('kelpie_restarted', 'defined')
                 | map(attribute='kelpie_restarted.stdout') | join(' ') }}
          register: watched
          changed_when: false
          failed_when: watched.rc not in [0, 3] # 3: a bad release

        - name: Stop for a bad release
          ansible.builtin.fail:
            msg: "{{ watched.stderr_lines | last }}. Go on with --limit {{ kelpie_left }}; kelpie_ignore_failing=true accepts the fault"
          when: watched.rc == 3

        - name: Show what is in doubt
          ansible.builtin.debug:
            var: watched.stderr_lines
          when: watched.stderr | length > 0
