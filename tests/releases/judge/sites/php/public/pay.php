<?php
require "../common.php";
echo version();
