- name: Poll /readyz
  ansible.builtin.uri:
    url: http://quorate/readyz
    unix_socket: /run/quorate/quorate.sock
    use_proxy: false
    return_content: true # the body explains why the node is not ready
  register: quorate_ready
  until: quorate_ready is succeeded
  retries: 60
  delay: 1
