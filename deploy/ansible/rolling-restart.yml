# Restarts the nodes of the group kelpie one after the other without interrupting jobs, like
# deploy/rolling-restart. It stops at the first failure, and if a restarted node fails every job of
# a kind that other nodes complete.
#
#   ansible-playbook --inventory hosts deploy/ansible/rolling-restart.yml
#   ... --extra-vars kelpie_deb=dist/kelpie_1.5.0_amd64.deb # also upgrade
#   ... --extra-vars kelpie_ignore_failing=true           # go on although a node fails a kind
#   ... --extra-vars kelpie_timeout=10m                   # wait no longer for the jobs of a host
#   ... --limit vm2,vm3                                   # continue after a failure
---
- name: Restart the cluster
  hosts: kelpie
  serial: 1
  max_fail_percentage: 0
  gather_facts: false
  become: true
  environment: "{{ {'KELPIE_CONFIG': '/etc/kelpie/' + kelpie_unit.split('@')[1] + '.yaml'} if '@' in kelpie_unit else {} }}"
  vars:
    kelpie_unit: kelpie # or an instance, such as kelpie@mail
    # name of the node: that of the host, or HOST-mail for the instance mail
    kelpie_node: "$(hostname){{ '-' + kelpie_unit.split('@')[1] if '@' in kelpie_unit else '' }}"
    kelpie_nodes: "{{ groups['kelpie'] | length }}" # how many must take jobs before the next host follows
    kelpie_timeout: auto # for the last jobs of a host; auto is as long as their timeouts allow
    kelpie_ignore_failing: false
    kelpie_deb: "" # package on this machine, installed between the last job and the restart

  tasks:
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

        # A kelpie before 1.5 does not know auto. There the limit is the sum of the different
        # timeouts of the jobs and 2m: durations add up when they are joined.
        - name: Wait for them
          ansible.builtin.shell: |
            limit={{ kelpie_timeout | quote }}
            if [ "$limit" = auto ] && ! kelpie nodes drain --timeout auto --help >/dev/null 2>&1; then
              limit=$(kelpie jobs list --state active --json | grep -F "\"node\":\"{{ kelpie_node }}\"" |
                grep -o '"timeout":"[^"]*"' | cut -c 12- | sort -u | tr -d '"[:space:]')2m
            fi
            kelpie nodes drain {{ kelpie_node }} --wait --timeout "$limit"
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
              --limit {{ ansible_play_hosts_all[ansible_play_hosts_all.index(inventory_hostname):] | join(',') }}
              {{- '' if kelpie_timeout == 'auto' else '; without kelpie_timeout it waits as long as the jobs may take' }}.
              To give up, run on {{ inventory_hostname }}:
              {{ 'KELPIE_CONFIG=/etc/kelpie/' + kelpie_unit.split('@')[1] + '.yaml ' if '@' in kelpie_unit else '' }}kelpie
              nodes resume {{ kelpie_node }}

    - name: Wait until all nodes take jobs again
      ansible.builtin.shell: kelpie nodes {{ kelpie_node }} --wait-for {{ kelpie_nodes }}
      changed_when: false

    - name: Check its health
      ansible.builtin.command: kelpie health
      register: health
      until: health.rc == 0
      retries: 5
      delay: 1
      changed_when: false

    - name: Look for failing nodes
      when: not kelpie_ignore_failing | bool
      block:
        - name: Note the name of the node
          ansible.builtin.shell: echo {{ kelpie_node }}
          register: kelpie_restarted
          changed_when: false

        - name: List the restarted nodes
          ansible.builtin.command: >-
            kelpie nodes --json --
            {{ ansible_play_hosts_all | map('extract', hostvars) | selectattr('kelpie_restarted', 'defined')
               | map(attribute='kelpie_restarted.stdout') | join(' ') }}
          register: listed
          changed_when: false

        - name: Stop if one fails a kind that other nodes complete
          vars:
            failing: >-
              {{ listed.stdout | from_json | selectattr('breakers', 'defined') | subelements('breakers')
                 | selectattr('1.completed_elsewhere') | rejectattr('1.worker', 'defined') | map(attribute='0.name') | unique | list }}
          ansible.builtin.fail:
            msg: >-
              {{ failing | join(' ') }}: fails every job of a kind that other nodes complete;
              "kelpie top" shows the error, and kelpie_ignore_failing=true goes on
          when: failing | length > 0
