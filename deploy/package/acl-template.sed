# Turns users.acl or sentinel.acl into the template that "kelpie machines" fills with random passwords.
#
# The program of release 1.9 can install this package. It replaces the passwords, but does not turn these
# users on, so they must be on in the template.
s/^user admin off /user admin on /
s/^user kelpie off /user kelpie on /
s/^user reader off /user reader on /

# Redis refuses to load a file with this line, so the published passwords never work. The programs of all
# releases delete the lines of the user kelpie-cluster when they fill the template.
$a\
user kelpie-cluster THIS-IS-A-TEMPLATE-FOR-kelpie-machines.COPY-/usr/share/doc/kelpie/users.acl-INSTEAD
