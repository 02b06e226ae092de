export CHECKPOINT_DISABLE=1 TF_CLI_CONFIG_FILE=/dev/null TF_CLI_ARGS=-no-color TF_CLI_ARGS_apply=-auto-approve

# Both programs run the same recipe, each with a state of its own.
terraform() { command "$tool" "$@"; }
url=$url/terraform/$tool

cat >main.tf <<'END'
terraform {
  backend "http" {}
}
variable "value" {}
variable "crashes" { default = 0 }
resource "terraform_data" "value" { input = var.value }
resource "terraform_data" "crash" {
  count = var.crashes
  provisioner "local-exec" { command = "kill -9 $PPID" }
}
output "value" { value = terraform_data.value.output }
END

# The writer's second run dies while it holds the lock.
writer() {
	step 1
	step 2
	export TF_VAR_value=first
	step 3
	status=0
	terraform apply -var crashes=1 || status=$?
	test $status = 137
}

reader() {
	step 1
	step 2
	test "$(terraform output -raw value)" = first
	export TF_VAR_value=second
	if (step 3) >refusal 2>&1; then
		echo 'the lock kept nobody out'
		exit 1
	fi
	cat refusal
	id=$(tr '\n' ' ' <refusal | sed -En 's/.*already locked: +ID=([0-9a-f-]{36}).*/\1/p')
	test -n "$id"
	test "$(terraform output -raw value)" = first
	step 6
	step 3
	test "$(terraform output -raw value)" = second
	token=$read_token
	step 1
	step 2
	export TF_CLI_ARGS_plan=-detailed-exitcode
	step 4
	step 5
	grep second before.tfstate
}
