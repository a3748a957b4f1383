# What `regent apply` has yet to finish. Do not edit.
removed:
  - name: w
    address: 10.0.0.19
    witness: true
    ssh: ops@w.example.com
application_password: true
last_round: true
patch:
  command: b5bea41b6c623f7c09f1bf24dcae58ebab3c0cdd90ad966bc43a45b44867e12b
  begun: 2027-01-05T06:41:40Z
  boots:
    pg2: 7c1f0d6e-3b0e-4d55-9d0c-52a1f1d4c8aa
